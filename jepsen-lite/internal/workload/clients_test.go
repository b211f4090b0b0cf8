package workload

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// A single-server client switches to its server's replacement. Otherwise the new server's local
// responses would go unchecked.
func TestClients_FollowReplacedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const replaced = 20 * time.Second
		var out bytes.Buffer
		begin, first := time.Now(), []Server{{"s1", "s1:1"}}
		r := history.NewRecorder(&out, func() int64 { return int64(time.Since(begin)) })
		r.Record(history.Event{Run: &history.Run{Format: history.Format, Scenario: "test"}})
		w := NewClients(ClientsConfig{
			Count: 1, Servers: first, Members: []string{"m1"}, Kind: "room", Identities: 1, Every: time.Second, Recorder: r,
			Now: func() []Server {
				if time.Since(begin) < replaced {
					return first
				}
				return []Server{{"s2", "s2:1"}}
			},
			Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("nobody is there") },
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*replaced)
		defer cancel()
		must.Succeed(t, errors.Join(w.Run(ctx), r.Close()))
		h, err := history.Load(&out, history.Limits{})
		must.Succeed(t, err)
		called := map[string]int{}
		for _, op := range h.Ops {
			switch at := time.Duration(op.Begin); {
			case op.Client != "c1":
			case at < replaced:
				called["first "+op.Server]++
			case at > replaced+changeTimeout: // its last call to the old server may take this long
				called["then "+op.Server]++
			}
		}
		if len(called) != 2 || called["first s1"] == 0 || called["then s2"] == 0 {
			t.Errorf("calls = %v, want s1 first and then s2", called)
		}
	})
}
