package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// A timer stores deadlines just after a client has placed it. No client uses it again, so nothing
// hides a lost alarm. Its key is the time of its creation, and its deadlines count from that.
const (
	timerInterval    = 700 * time.Millisecond // between two new timers
	timerLifetime    = 3 * time.Second        // from the creation to the last possible deadline
	timerIdleTimeout = time.Second            // most deadlines find the timer passivated
	timerPauseMax    = 300 * time.Millisecond // between two deadlines that a timer stores
)

// PlaceTimers places new timers until ctx is done, or stop returns true.
func PlaceTimers(ctx context.Context, c *lookupclient.Client, stop func() bool) {
	for ctx.Err() == nil && !stop() {
		id := placement.Identity{Kind: history.TimerKind, Key: strconv.FormatInt(time.Now().UnixMilli(), 10)}
		call, cancel := context.WithTimeout(ctx, timerLifetime)
		_, _, _ = c.Place(call, id) // the history has only the timer's writes
		cancel()
		ctxtime.Sleep(ctx, timerInterval)
	}
}

// timerHost hosts timers on one member. The state of a new timer is zero.
type timerHost struct {
	state lookupclient.State[uint64]
	now   func() time.Time
}

// TimerKind returns the kind with which a member hosts [history.TimerKind]. No fault may affect now,
// or the leader's backoff after many early calls could outlast the run.
func TimerKind(member string, db CounterDatabase, now func() time.Time) lookupclient.Kind {
	h := &timerHost{now: now}
	h.state.Claim = func(_ context.Context, id placement.Identity, epoch placement.Epoch) (uint64, error) {
		return db.Load(id.String(), uint64(epoch))
	}
	h.state.Write = func(_ context.Context, id placement.Identity, epoch placement.Epoch, v uint64) error {
		time.Sleep(writeLatencyMax)
		return db.Store(id.String(), member, uint64(epoch), v)
	}
	return h.state.Kind(lookupclient.Kind{Run: h.run, Alarm: h.alarm, IdleTimeout: timerIdleTimeout})
}

// steadyWallClock returns a wall clock that later clock faults do not affect.
func steadyWallClock() func() time.Time {
	begin, elapsed := time.Now().UnixNano(), history.Clock(history.Now())
	return func() time.Time { return time.Unix(0, begin+elapsed()) }
}

// lastDeadline returns the end of a timer's lifetime.
func lastDeadline(a *lookupclient.Activation) time.Time {
	created, _ := strconv.ParseInt(a.Identity.Key, 10, 64) // PlaceTimers has written it
	return time.UnixMilli(created).Add(timerLifetime)
}

// run gives a new timer a deadline, and then replaces that with an earlier or a later one.
func (h *timerHost) run(a *lookupclient.Activation) {
	ctx, cancel := context.WithTimeout(a.Context(), lastDeadline(a).Sub(h.now()))
	defer cancel()
	if stored, err := h.state.Get(a); err == nil && stored == 0 {
		r := rand.New(rand.NewPCG(uint64(a.Epoch), 0))
		for i := 0; i < 2 && ctx.Err() == nil; i++ {
			deadline := lastDeadline(a).Add(-time.Duration(r.Int64N(int64(timerLifetime))))
			_ = a.Do(ctx, func(ctx context.Context, a *lookupclient.Activation) error { return h.store(ctx, a, deadline) })
			ctxtime.Sleep(ctx, time.Duration(r.Int64N(int64(timerPauseMax))))
		}
	}
	<-a.Context().Done()
}

func (h *timerHost) store(ctx context.Context, a *lookupclient.Activation, deadline time.Time) error {
	if err := a.WakeBy(ctx, deadline); err != nil {
		return err
	}
	return h.state.Set(ctx, a, uint64(deadline.UnixMilli()))
}

// alarm ends a timer whose deadline has passed. One in three first gets another deadline.
func (h *timerHost) alarm(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	stored, err := h.state.Get(a)
	deadline := time.UnixMilli(int64(stored))
	switch {
	case err != nil || stored <= history.TimerDone:
		return time.Time{}, err
	case h.now().Before(deadline):
		return deadline, nil
	case stored%3 == 0 && deadline.Before(lastDeadline(a)):
		return time.Time{}, h.store(ctx, a, lastDeadline(a))
	}
	return time.Time{}, h.state.Set(ctx, a, history.TimerDone)
}

var errTimersClosed = errors.New("the run accepts no more deadlines")

// HasTimers reports whether any timer has stored a deadline.
func (s *CounterStore) HasTimers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting, done := s.timersLocked()
	return len(waiting)+done > 0
}

// CloseTimers returns an error unless some deadlines were stored, and all have been handled. After it
// has succeeded, the store rejects new deadlines, because the run could end before their alarms.
func (s *CounterStore) CloseTimers() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if waiting, done := s.timersLocked(); len(waiting) > 0 || done == 0 {
		return fmt.Errorf("%d timers are done, and %v are waiting", done, waiting)
	}
	s.timersClosed = true
	return nil
}

// timersLocked returns the timers that have a deadline, sorted, and the number that are done.
func (s *CounterStore) timersLocked() (waiting []string, done int) {
	for name, c := range s.counters {
		switch {
		case !history.IsTimer(name):
		case c.value == history.TimerDone:
			done++
		case c.value != 0:
			waiting = append(waiting, name)
		}
	}
	slices.Sort(waiting)
	return waiting, done
}
