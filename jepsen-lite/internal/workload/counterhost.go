package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

const (
	// CounterIntervalMax is the longest that a caller should sleep between two requests.
	CounterIntervalMax = 300 * time.Millisecond

	// counterIdleTimeout is short enough that a counter is passivated about once a second.
	counterIdleTimeout = 300 * time.Millisecond
	counterMaxResident = 2
	// A write takes up to writeLatencyMax. One in slowWriteEvery takes slowWriteLatency, which is
	// longer than a handover to another member.
	writeLatencyMax  = 30 * time.Millisecond
	slowWriteLatency = 700 * time.Millisecond
	slowWriteEvery   = 12
	// unclaimedLatency also outlasts a handover on a busy machine.
	unclaimedLatency = 1200 * time.Millisecond
)

// CounterHost hosts counters on one member. An activation loads its counter once, and a request
// stores the value in memory plus one. If an activation ever misses a write of its predecessor, it
// overwrites that write, and the stored values no longer count up.
type CounterHost struct {
	Name     string
	Database CounterDatabase
	Journal  TimedJournal
	// Unclaimed makes the member lose updates on purpose. It loads a counter without raising its
	// fence, and serves requests outside of [lookupclient.Member.Do].
	Unclaimed bool

	batched lookupclient.State[uint64]

	mu     sync.Mutex
	active []*lookupclient.Activation
}

// CounterCallers returns how many goroutines of a member should call [CounterHost.Increment]. Two
// make requests queue. Unclaimed counters get more, so that a write is in flight at most handovers.
func CounterCallers(unclaimed bool) int {
	if unclaimed {
		return 6
	}
	return 2
}

// counter is the state of an activation.
type counter struct {
	value uint64
	busy  atomic.Bool // serializes the requests if CounterHost.Unclaimed is set
}

// AddKinds adds the kinds of the counters to a member's kinds.
func (h *CounterHost) AddKinds(kinds map[string]lookupclient.Kind) {
	k := lookupclient.Kind{
		Activate: h.activate, Deactivate: h.deactivate, Serial: true,
		IdleTimeout: counterIdleTimeout, MaxResident: counterMaxResident,
	}
	kinds[history.CounterKind], kinds[history.AlwaysOnKind] = k, k
	if !h.Unclaimed {
		kinds[history.AlwaysOnKind] = h.batchedKind(k)
	}
}

func (h *CounterHost) activate(_ context.Context, a *lookupclient.Activation) error {
	claim := uint64(a.Epoch)
	if h.Unclaimed {
		claim = 0
	}
	value, err := h.Database.Load(a.Identity.String(), claim)
	if err != nil {
		return err
	}
	h.register(a, value)
	return nil
}

// register makes an activation that has loaded value a target of requests.
func (h *CounterHost) register(a *lookupclient.Activation, value uint64) {
	a.Value = &counter{value: value}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.active = append(h.active, a)
}

// deactivate increments the counter once more if the lease holds, like an actor that saves its state.
func (h *CounterHost) deactivate(a *lookupclient.Activation, d lookupclient.Deactivation) {
	h.mu.Lock()
	h.active = slices.DeleteFunc(h.active, func(x *lookupclient.Activation) bool { return x == a })
	h.mu.Unlock()
	if !d.LeaseHeld {
		return
	}
	hold := h.holdOf(a)
	if hold.observe(a.Check) == nil && !h.Unclaimed {
		h.write(d.Context(), a, writeLatencyMax)
		_ = hold.observe(a.Check)
	}
	if errors.Is(d.Cause, lookupclient.ErrIdle) || errors.Is(d.Cause, lookupclient.ErrEvicted) {
		hold.end(history.Passivated)
	} else {
		hold.end(history.Released)
	}
}

func (h *CounterHost) holdOf(a *lookupclient.Activation) *holdTracker {
	return &holdTracker{rec: h.Journal, hold: history.Hold{Identity: a.Identity.String(), Member: h.Name, Epoch: uint64(a.Epoch)}}
}

// Increment sends a request to a random counter that is active on m, if there is one.
func (h *CounterHost) Increment(ctx context.Context, r *rand.Rand, m *lookupclient.Member) {
	h.mu.Lock()
	active := slices.Clone(h.active)
	h.mu.Unlock()
	if len(active) == 0 {
		return
	}
	target, latency := active[r.IntN(len(active))], time.Duration(r.Int64N(int64(writeLatencyMax)))
	if r.IntN(slowWriteEvery) == 0 {
		latency = slowWriteLatency
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	switch {
	case h.Unclaimed:
		h.incrementUnclaimed(ctx, m, target)
	case h.isBatched(target):
		h.incrementTogether(ctx, m, target, latency)
	default:
		h.request(ctx, m, target, latency)
	}
}

// request increments a counter in a handler.
func (h *CounterHost) request(ctx context.Context, m *lookupclient.Member, target *lookupclient.Activation, latency time.Duration) {
	_ = m.Do(ctx, target.Identity, target.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		hold, check := h.holdOf(a), func() error { return checkInHandler(a) }
		if hold.observe(check) == nil {
			h.write(ctx, a, latency)
			_ = hold.observe(check)
			hold.record()
		}
		return nil // the history has the outcome
	})
}

// checkInHandler is like a.Check, but succeeds after a graceful stop. Such a stop must wait for the
// handler, so the handler's hold must not overlap the next owner's.
func checkInHandler(a *lookupclient.Activation) error {
	err := a.Check()
	gracefulStops := []error{
		lookupclient.ErrStopRequested, lookupclient.ErrLeaving, lookupclient.ErrIdle, lookupclient.ErrEvicted,
	}
	for _, graceful := range gracefulStops {
		if errors.Is(err, graceful) {
			return nil
		}
	}
	return err
}

// incrementUnclaimed checks ownership right before a fenced write, which is not enough.
func (h *CounterHost) incrementUnclaimed(ctx context.Context, m *lookupclient.Member, target *lookupclient.Activation) {
	// A graceful stop does not wait for this write, so the workload loses updates, as it is meant to.
	a, err := private.Of(m).Active(ctx, target.Identity, target.Epoch)
	if err != nil {
		return
	}
	c := a.Value.(*counter)
	if !c.busy.CompareAndSwap(false, true) {
		return
	}
	defer c.busy.Store(false)
	if a.Check() == nil {
		h.write(ctx, a, unclaimedLatency)
	}
}

// write stores the next value, with the given latency on the way to the database.
func (h *CounterHost) write(ctx context.Context, a *lookupclient.Activation, latency time.Duration) {
	if h.isBatched(a) {
		_, _ = h.writeBatched(ctx, a, latency) // the State stops a after a failure
		return
	}
	c := a.Value.(*counter)
	next := c.value + 1
	time.Sleep(latency)
	if err := h.Database.Store(a.Identity.String(), h.Name, uint64(a.Epoch), next); err != nil {
		a.Stop()
		return
	}
	c.value = next
}
