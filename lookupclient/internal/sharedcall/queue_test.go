package sharedcall

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// echo is a queue whose calls take a fixed time.
type echo struct {
	Queue[int, int]
	callers sync.WaitGroup

	logMu sync.Mutex
	calls []string // the begin, the end and the requests of each
}

func newEcho(latency time.Duration) *echo {
	e, start := &echo{}, time.Now()
	e.SizeMax, e.Serializer = 3, &Serializer{StallAfter: 10 * time.Second}
	e.Call = func(ctx context.Context, requests []int) ([]int, error) {
		begin := time.Since(start)
		ctxtime.Sleep(ctx, latency)
		e.logMu.Lock()
		defer e.logMu.Unlock()
		e.calls = append(e.calls, fmt.Sprintf("%v-%v%v", begin, time.Since(start), requests))
		return requests, ctx.Err()
	}
	return e
}

// start queues a request, whose caller cancels it after wait.
func (e *echo) start(t *testing.T, n int, wait time.Duration, wantErr error) {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(wait, cancel)
	e.callers.Go(func() {
		if got, err := e.Do(ctx, n); err != wantErr || (err == nil && got != n) {
			t.Errorf("request %d: got %d, %v; want error %v", n, got, err, wantErr)
		}
	})
	synctest.Wait()
}

func (e *echo) check(t *testing.T, want string) {
	t.Helper()
	e.callers.Wait()
	synctest.Wait()
	if got := fmt.Sprint(e.calls); got != want {
		t.Errorf("got calls %s, want %s", got, want)
	}
}

func TestQueue_SharesCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEcho(time.Second)
		for n := range 6 {
			e.start(t, n, time.Hour, nil)
		}
		e.check(t, "[0s-1s[0] 1s-2s[1 2 3] 2s-3s[4 5]]")
	})
}

func TestSerializer_QueuesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backlog, other := newEcho(time.Second), newEcho(time.Second)
		other.Serializer = backlog.Serializer
		for n := range 8 {
			backlog.start(t, n, time.Hour, nil)
		}
		other.start(t, 8, time.Hour, nil)
		backlog.check(t, "[0s-1s[0] 1s-2s[1 2 3] 3s-4s[4 5 6] 4s-5s[7]]")
		other.check(t, "[2s-3s[8]]")
	})
}

func TestQueue_CallLastsWhileACallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEcho(5 * time.Second)
		e.start(t, 0, time.Hour, nil)
		e.start(t, 1, time.Second, context.Canceled)
		e.start(t, 2, 6*time.Second, context.Canceled)
		e.start(t, 3, 8*time.Second, context.Canceled)
		e.check(t, "[0s-5s[0] 5s-8s[2 3]]")
	})
}

func TestQueue_StalledBypass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEcho(time.Second)
		finish, _ := e.Bypass()
		e.start(t, 1, time.Hour, nil)
		e.start(t, 2, time.Hour, nil)
		time.Sleep(20 * time.Second)
		e.start(t, 3, time.Hour, nil)
		e.check(t, "[10s-11s[1 2] 20s-21s[3]]")
		if _, ok := e.Bypass(); ok {
			t.Error("got a second bypass, want none before the first has finished")
		}
		finish()
		if _, ok := e.Bypass(); !ok {
			t.Error("got no bypass of an idle queue")
		}
	})
}

func TestQueue_Panic(t *testing.T) {
	e := newEcho(0)
	e.Call = func(context.Context, []int) ([]int, error) { panic("hook") }
	if _, err := e.Do(t.Context(), 1); err == nil || err.Error() != "panic: hook" {
		t.Errorf("got %v, want the panic as an error", err)
	}
}
