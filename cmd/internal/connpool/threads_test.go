package connpool

import (
	"bufio"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// queuedPipe is a connection whose request is unread until the service has a thread for it.
type queuedPipe struct {
	net.Conn
	unread     atomic.Int64
	isAccepted atomic.Bool
}

// loadWithoutReuse sends 100 requests from each client to a service with a thread for each
// connection. It returns how long that took, and how many connections closed right after the response.
func loadWithoutReuse(t *testing.T, clients, threads int, work func(*rand.Rand) time.Duration) (took time.Duration, closedEarly int64) {
	synctest.Test(t, func(t *testing.T) {
		var early atomic.Int64
		p, busy := newScriptedPool(), make(chan struct{}, threads)
		p.DisableReuse()
		p.Unread = func(conn net.Conn) int { return int(conn.(*queuedPipe).unread.Load()) }
		p.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			conn, random := &queuedPipe{Conn: near}, rand.New(rand.NewPCG(1, uint64(p.dials.Add(1))))
			conn.unread.Store(1000)
			go func() {
				busy <- struct{}{}
				conn.unread.Store(0)
				_, _ = http.ReadRequest(bufio.NewReader(far))
				time.Sleep(work(random))
				_, _ = io.WriteString(far, okResponse)
				responded := time.Now()
				_, _ = io.Copy(io.Discard, far)
				if time.Since(responded) < shortIdle/2 {
					early.Add(1)
				}
				<-busy
			}()
			return conn, nil
		}
		var group sync.WaitGroup
		begin := time.Now()
		for range clients {
			group.Go(func() {
				for range 100 {
					if got := p.get(); got != "200 ok <nil>" {
						t.Errorf("got %q, want 200 ok", got)
					}
				}
			})
		}
		group.Wait()
		took = time.Since(begin)
		time.Sleep(time.Second)
		closedEarly = early.Load()
	})
	return took, closedEarly
}

func TestPool_UsedConnectionsDoNotHoldThreads(t *testing.T) {
	const work = 2 * time.Millisecond
	for _, test := range []struct{ clients, threads int }{{1, 1}, {16, 1}, {5, 5}, {8, 5}, {64, 5}} {
		got, _ := loadWithoutReuse(t, test.clients, test.threads, func(*rand.Rand) time.Duration { return work })
		ideal := 100 * work * time.Duration(test.clients) / time.Duration(test.threads)
		if want := ideal * 5 / 4; got > want {
			t.Errorf("%+v: the requests took %v, want at most %v", test, got, want)
		}
	}
}

// A slow request is no sign that threads are scarce, and an early close can cancel a handler.
func TestPool_SlowRequestsCloseNoConnectionEarly(t *testing.T) {
	for _, clients := range []int{1, 4, 16, 64} {
		work := func(random *rand.Rand) time.Duration {
			return time.Duration(random.Int64N(int64(100 * time.Millisecond)))
		}
		if _, got := loadWithoutReuse(t, clients, 1000, work); got > 0 {
			t.Errorf("%d clients: %d of %d connections closed early, want none", clients, got, 100*clients)
		}
	}
}
