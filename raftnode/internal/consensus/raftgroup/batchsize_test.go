package raftgroup_test

import (
	"fmt"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
)

// While a batch is in flight, a few placements wait for it. Many placements do not, and neither does
// a join.
func TestSecondBatch(t *testing.T) {
	var many []fsm.Body
	for n := range 2000 {
		many = append(many, grouptest.Place(fmt.Sprint(n)))
	}
	for name, tt := range map[string]struct {
		commands []fsm.Body
		batches  uint64
	}{"few": {many[:10], 1}, "many": {many, 2}, "join": {[]fsm.Body{grouptest.Join("m2")}, 2}} {
		recorded(t, func(t *testing.T, c *grouptest.Cluster, _ *tracetest.SpanRecorder, _ trace.Tracer) {
			l := c.Leader(nil)
			l.MustPropose(grouptest.Join("m1"))
			c.Isolate(l, true) // nothing commits
			defer c.Isolate(l, false)
			before := l.Group.Counters().Batches
			for _, bodies := range [][]fsm.Body{{grouptest.Place("first")}, tt.commands} {
				var commands [][]byte
				for _, body := range bodies {
					commands = append(commands, grouptest.Encode(t, body))
				}
				go func() { _, _ = l.Group.ProposeAll(t.Context(), commands) }()
				time.Sleep(time.Millisecond)
			}
			if got := l.Group.Counters().Batches - before; got != tt.batches {
				t.Errorf("%s: %d batches are in flight, want %d", name, got, tt.batches)
			}
		})
	}
}
