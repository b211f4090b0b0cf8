package leaderwait

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue_ReleasesAsCallsFinish(t *testing.T) {
	for _, length := range []time.Duration{20 * time.Millisecond, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var q Queue
			var checks, released atomic.Int64
			var calls sync.WaitGroup
			defer calls.Wait()
			election := time.Now().Add(time.Second)
			hasLeader := func() bool {
				checks.Add(1)
				return !time.Now().Before(election)
			}
			for range 3 * window {
				calls.Go(func() {
					ticket := q.Ticket()
					defer ticket.Done()
					if ticket.Wait(t.Context(), 0, hasLeader) == nil {
						released.Add(1)
						time.Sleep(length)
					}
				})
			}
			time.Sleep(time.Second - time.Millisecond)
			if got, want := checks.Load(), int64(time.Second/checkInterval); got != want {
				t.Errorf("got %d checks for a leader, want %d", got, want)
			}
			for round := range int64(4) {
				if got, want := released.Load(), round*window; got != want {
					t.Errorf("calls of %v: %d are released after %d rounds, want %d", length, got, round, want)
				}
				time.Sleep(min(length, holdMax))
			}
		})
	}
}

func TestQueue_Full(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		q.waiting.Store(waitingMax - 1)
		wait := func(ctx context.Context, hasLeader bool, want error) {
			ticket := q.Ticket()
			defer ticket.Done()
			if err := ticket.Wait(ctx, 0, func() bool { return hasLeader }); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		go wait(ctx, false, context.Canceled)
		synctest.Wait()
		wait(t.Context(), false, ErrFull)
		cancel()
		synctest.Wait()
		wait(t.Context(), true, nil)
	})
}

func TestQueue_FailedRetryStaysAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		var calls sync.WaitGroup
		defer calls.Wait()
		wait := func(ticket *Ticket) {
			if err := ticket.Wait(t.Context(), 0, func() bool { return true }); err != nil {
				t.Error(err)
			}
		}
		oldest := q.Ticket()
		wait(&oldest)
		for range 5 * window {
			calls.Go(func() { wait(new(q.Ticket())) })
		}
		synctest.Wait()
		begin := time.Now()
		wait(&oldest)
		if took := time.Since(begin); took > holdMax {
			t.Errorf("the oldest call waited for %v, want at most %v", took, holdMax)
		}
	})
}
