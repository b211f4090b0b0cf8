package workload

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// After a replacement, the exporter calls the new server and not the old one.
func TestExporter_FollowsReplacedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		called, there := map[string]bool{}, []Server{{"s1", "s1:1"}}
		r := history.NewRecorder(io.Discard, func() int64 { return 0 })
		w := NewClients(ClientsConfig{
			Servers: there, Recorder: r,
			Now: func() []Server {
				mu.Lock()
				defer mu.Unlock()
				return there
			},
			Dial: func(_ context.Context, _, address string) (net.Conn, error) {
				mu.Lock()
				defer mu.Unlock()
				called[address] = true
				return nil, errors.New("nobody is there")
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- (&exporter{w, w.random(1)}).run(ctx) }()
		for _, address := range []string{"s1:1", "s2:1"} {
			time.Sleep(20 * time.Second)
			mu.Lock()
			if len(called) != 1 || !called[address] {
				t.Errorf("called %v, want only %s", called, address)
			}
			clear(called)
			there = []Server{{"s2", "s2:1"}}
			mu.Unlock()
		}
		cancel()
		if err := errors.Join(<-done, r.Close()); err != nil {
			t.Error(err)
		}
	})
}
