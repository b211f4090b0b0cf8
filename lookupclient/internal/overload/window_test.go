package overload

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func always(time.Time) bool { return true }

// rejectWith returns n permits in flight, after another has been rejected.
func rejectWith(s *Limiter, n int, check StarvationCheck) (inFlight []*Permit) {
	for range n {
		permit, _ := s.Begin("cart")
		inFlight = append(inFlight, permit)
	}
	rejected, _ := s.Begin("cart")
	rejected.recordRejection(WithStarvationCheck(context.Background(), check))
	rejected.End(false)
	return inFlight
}

// enqueue adds n permits, which stay in flight until ctx is done. It counts those that get room.
func enqueue(ctx context.Context, s *Limiter, n int) (entered *atomic.Int64) {
	entered = new(atomic.Int64)
	for range n {
		go func() {
			permit, isFull := s.Begin("cart")
			defer permit.End(false)
			if !isFull || permit.Wait(ctx, nil) {
				entered.Add(1)
			}
			<-ctx.Done()
		}()
	}
	synctest.Wait()
	return entered
}

func wantEntered(t *testing.T, entered *atomic.Int64, want int64) {
	t.Helper()
	synctest.Wait()
	if got := entered.Load(); got != want {
		t.Errorf("got %d permits with room, want %d", got, want)
	}
}

func TestWindow_LimitBeginsGrowsAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Limiter
		ctx, cancel := context.WithCancel(t.Context())
		inFlight := rejectWith(&s, backlogMin, always)
		entered := enqueue(ctx, &s, 1000)
		wantEntered(t, entered, 0)

		other, isFull := s.Begin("room")
		if isFull {
			t.Error("got a full window for another kind, want room")
		}
		other.End(true)

		for _, permit := range inFlight {
			permit.End(true)
		}
		wantEntered(t, entered, backlogMin/2)
		time.Sleep(growthInterval)
		wantEntered(t, entered, backlogMin/2+backlogMin/2/growthDivisor)
		time.Sleep(limitLifetime) // the permits in flight are stuck
		wantEntered(t, entered, 1000)

		cancel()
		synctest.Wait()
		if len(s.windows) != 0 {
			t.Errorf("got %d windows without a permit, want none", len(s.windows))
		}
	})
}

func TestWindow_CanceledPermitsTakeNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Limiter
		inFlight := rejectWith(&s, backlogMin, always)
		ctx, cancel := context.WithCancel(t.Context())
		enqueue(ctx, &s, 100)
		entered := enqueue(t.Context(), &s, 1000)
		cancel()
		synctest.Wait()
		for _, permit := range inFlight {
			permit.End(true)
		}
		wantEntered(t, entered, backlogMin/2)
	})
}

func TestWindow_LimitNeedsBacklogAndStarvation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var small, idle, recovering Limiter
		rejectWith(&small, backlogMin/2, always)
		wantEntered(t, enqueue(t.Context(), &small, 100), 100)
		rejectWith(&idle, backlogMin, checkScheduler)
		wantEntered(t, enqueue(t.Context(), &idle, 100), 100)

		rejectWith(&recovering, backlogMin, time.Now().Equal)
		entered := enqueue(t.Context(), &recovering, 100)
		wantEntered(t, entered, 0)
		time.Sleep(calmTime)
		wantEntered(t, entered, 100)
	})
}
