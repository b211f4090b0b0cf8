package connpool

import (
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pollTime is how long the service of a queuedPool takes for each request but its first.
const pollTime = 10 * time.Second

// queuedPool is a pool whose service has two running requests, and seems to accept no connection.
type queuedPool struct {
	*scriptedPool
	accepts atomic.Bool
	callers sync.WaitGroup
}

func newQueuedPool(t *testing.T) *queuedPool {
	p := &queuedPool{scriptedPool: newScriptedPool()}
	p.Timeout = time.Minute
	p.IsUnaccepted = func(net.Conn) bool { return !p.accepts.Load() }
	p.Dial = func(context.Context, string, string) (net.Conn, error) {
		p.dials.Add(1)
		near, far := net.Pipe()
		go serveRequests(far, func() {
			if p.requests.Add(1) > 1 {
				time.Sleep(pollTime)
			}
		})
		return near, nil
	}
	t.Cleanup(p.CloseIdleConnections)
	t.Cleanup(p.callers.Wait)
	p.get()
	p.poll(t, 2)
	time.Sleep(2 * stallTime)
	return p
}

func (p *queuedPool) poll(t *testing.T, callers int) {
	for range callers {
		p.callers.Go(func() {
			if got := p.get(); got != "200 ok <nil>" {
				t.Errorf("got %q, want 200 ok", got)
			}
		})
	}
}

func TestQueue_LongPollsGetConnections(t *testing.T) {
	const callers, doublings = 100, 7
	for name, end := range map[string]func(*queuedPool){
		"the service accepts again":  func(p *queuedPool) { p.accepts.Store(true) },
		"no connection becomes free": func(*queuedPool) { time.Sleep(queueTimeMax / 2) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newQueuedPool(t)
				p.poll(t, callers)
				time.Sleep(queueTimeMax / 2)
				if got := p.dials.Load(); got != 2 {
					t.Errorf("got %d connections while the service accepts none, want 2", got)
				}
				end(p)
				time.Sleep((doublings + 1) * stallTime)
				if got := p.dials.Load(); got != 2+callers {
					t.Errorf("got %d connections, want %d", got, 2+callers)
				}
			})
		})
	}
}

func TestQueue_SendsNothingForCallerThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newQueuedPool(t)
		ctx, cancel := context.WithTimeout(t.Context(), queueTimeMax/2)
		defer cancel()
		if _, err := p.RoundTrip(httptest.NewRequestWithContext(ctx, "POST", "/", nil)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the error of the context", err)
		}
		p.callers.Wait()
		if got := p.requests.Load(); got != 3 {
			t.Errorf("the service got %d requests, want only the 3 earlier ones", got)
		}
	})
}
