package group_test

import (
	"fmt"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
)

// While a batch is in flight, a few placements wait for it. Many placements do not, and neither does
// a join.
func TestSecondBatch(t *testing.T) {
	var many []fsm.Body
	for n := range 2000 {
		many = append(many, place(fmt.Sprint(n)))
	}
	for name, tt := range map[string]struct {
		commands []fsm.Body
		batches  uint64
	}{"few": {many[:10], 1}, "many": {many, 2}, "join": {[]fsm.Body{join("m2")}, 2}} {
		recorded(t, func(t *testing.T, c *cluster, _ *tracetest.SpanRecorder, _ trace.Tracer) {
			l := c.leader(nil)
			l.mustPropose(join("m1"))
			c.isolate(l, true) // nothing commits
			defer c.isolate(l, false)
			before := l.group.Counters().Batches
			for _, bodies := range [][]fsm.Body{{place("first")}, tt.commands} {
				var commands [][]byte
				for _, body := range bodies {
					commands = append(commands, encode(t, body))
				}
				go func() { _, _ = l.group.ProposeAll(t.Context(), commands) }()
				time.Sleep(time.Millisecond)
			}
			if got := l.group.Counters().Batches - before; got != tt.batches {
				t.Errorf("%s: %d batches are in flight, want %d", name, got, tt.batches)
			}
		})
	}
}
