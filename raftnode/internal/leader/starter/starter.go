// Package starter paces the placements that the leader makes without a caller. A source enqueues the
// identities that need an owner, and a [Starter] decides when each is placed: it limits the concurrent
// starts of a kind, backs off from an identity that keeps ending, and waits while no member has room.
//
// The package starts no goroutine, reads no clock and proposes nothing.
package starter

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// stepMax is how many identities one step places.
	stepMax = 1024
	// DelayMin and DelayMax bound the time between two placements of one identity. It
	// doubles while the identity keeps ending, which the crash backoff does not cover if it ends
	// without an error or is refused.
	DelayMin, DelayMax = 250 * time.Millisecond, 10 * time.Second
	// DelayReset is how long after its last placement an identity's delay is reset.
	DelayReset = 2 * DelayMax
)

// Config connects a [Starter] to the leader.
type Config struct {
	// Wanted reports whether any source still wants an identity to have an owner.
	Wanted func(v *snapshot.View, id placement.Identity) bool
	// Outage reports whether a kind waits for members although the view does not show that.
	Outage func(kind string) (members int, waits bool)
	// ConfirmTimeout returns how long an owner may take to confirm an identity of a kind.
	ConfirmTimeout func(v *snapshot.View, kind string) time.Duration
	// WaitingMax is how many identities may wait in one window, or zero for any number. The source
	// must enqueue the others again.
	WaitingMax int
}

// Starter holds the identities that wait for their start, or are starting. It is not safe for
// concurrent use.
type Starter struct {
	config   Config
	attempts map[placement.Identity]attempt // the latest attempts to place each identity
	starting []placement.Identity           // placed, and not known to have settled or failed
	windows  map[laneKey]*window            // how many identities may be starting concurrently
	random   *rand.Rand                     // chooses among the waiting identities
}

// New returns a starter without identities.
func New(c Config) *Starter {
	return &Starter{
		config:   c,
		attempts: map[placement.Identity]attempt{},
		windows:  map[laneKey]*window{},
		random:   rand.New(rand.NewPCG(1, 1)),
	}
}

// outcome is how an identity's last start ended.
type outcome uint8

const (
	succeeded outcome = iota // or it has had none
	failed                   // it did not settle, or has timed out
	unknown                  // the member does not know the identity
)

// laneKey names a window. Each outcome has its own, so that identities that always fail, or have been
// deleted, do not hold up the others.
type laneKey struct {
	kind string
	last outcome
}

// attempt is the last time that the starter placed an identity, and the delay until the next.
type attempt struct {
	at      lease.Instant
	delay   time.Duration
	last    outcome
	owner   placement.Incarnation // of the placement, if it has settled
	alone   bool                  // its window had the minimum size when it was placed
	newest  bool                  // its window chose it as the newest waiting identity
	active  bool                  // it is waiting in a window, or starting
	settled bool                  // see Starter.Settled
	unknown bool                  // see Starter.Unknown
}

// Observe passes the outcome of the starter's placements to their windows. A start counts as failed
// from its first timeout, and tries its other candidates in the window for failed starts.
func (s *Starter) Observe(v *snapshot.View, now lease.Instant) {
	s.starting = slices.DeleteFunc(s.starting, func(id placement.Identity) bool {
		e, _ := v.Lookup(id)
		a, timeout := s.attempts[id], s.config.ConfirmTimeout(v, id.Kind)
		if a.settled {
			s.window(id.Kind, a.last).finish(a, true, now, timeout)
			delete(s.attempts, id)
			return true
		}
		pending, settled := e.Phase == placement.Pending, e.Phase == placement.Settled
		firstTimeout := a.last != failed && now.Sub(a.at) >= timeout
		if pending && !firstTimeout {
			return false
		}
		// "No such identity" is a response, and no sign of a queue. Only repeated ones are slowed down.
		newlyUnknown := a.unknown && a.last != unknown
		s.window(id.Kind, a.last).finish(a, settled || newlyUnknown, now, timeout)
		switch {
		case settled:
			a.last, a.owner = succeeded, e.Owner
		case a.unknown && !pending:
			a.last = unknown
		default:
			a.last = failed
		}
		a.active, a.newest = pending, false
		s.attempts[id] = a
		if pending {
			s.window(id.Kind, a.last).begin(a)
		}
		return !pending
	})
}

// Settled records that an identity's start has succeeded, even if its placement ends before the next
// [Starter.Observe]. The next start has no delay, so the source needs a backoff of its own.
func (s *Starter) Settled(id placement.Identity) {
	a := s.attempts[id]
	if !a.active {
		delete(s.attempts, id)
		return
	}
	a.settled = true
	s.attempts[id] = a
}

// Unknown records that an identity's start has ended because the member does not know the identity.
func (s *Starter) Unknown(id placement.Identity) {
	if a, ok := s.attempts[id]; ok {
		a.unknown = true
		s.attempts[id] = a
	}
}

// window returns one of a kind's windows, and creates it if necessary.
func (s *Starter) window(kind string, last outcome) *window {
	lane := laneKey{kind, last}
	if s.windows[lane] == nil {
		s.windows[lane] = &window{size: WindowStart}
	}
	return s.windows[lane]
}

// Enqueue adds an identity without an owner to its window, unless it is there or has to wait.
func (s *Starter) Enqueue(v *snapshot.View, id placement.Identity, now lease.Instant) {
	a := s.attempts[id]
	if a.owner != 0 && hasLeft(v, a.owner) {
		a.delay = 0 // it did not end by itself; package isolation finds identities that kill their owners
	}
	switch blocked := isBlocked(v, id); {
	case a.active:
	case blocked && a.last != succeeded:
		a.delay = 0 // the block is its backoff
		s.attempts[id] = a
	case !blocked && now >= a.at.Add(a.delay):
		w := s.window(id.Kind, a.last)
		if limit := s.config.WaitingMax; limit > 0 && len(w.waiting) >= limit {
			return
		}
		a.active = true
		s.attempts[id] = a
		w.waiting = append(w.waiting, id)
	}
}

// Begin returns as many waiting identities as the members and the windows have room for. The caller
// must propose their placements, and wait for the outcomes before it calls [Starter.Observe].
func (s *Starter) Begin(v *snapshot.View, now lease.Instant) (place []placement.Identity) {
	return s.BeginAtMost(v, now, stepMax)
}

// BeginAtMost is like [Starter.Begin], but returns at most limit identities.
func (s *Starter) BeginAtMost(v *snapshot.View, now lease.Instant, limit int) (place []placement.Identity) {
	limit = min(limit, stepMax)
	for lane, w := range s.windows {
		if len(w.waiting) == 0 {
			continue
		}
		room := min(s.quota(v, lane.kind), w.size-w.starting, limit-len(place))
		for room > 0 && len(w.waiting) > 0 {
			id, newest := w.take(s.random)
			e, _ := v.Lookup(id)
			a := s.attempts[id]
			a.active = e.Phase == placement.Absent && s.config.Wanted(v, id) && !isBlocked(v, id)
			if a.active {
				a.at = now
				a.owner, a.unknown = 0, false
				a.delay = min(max(2*a.delay, DelayMin), DelayMax)
				a.alone = w.size == windowMin
				a.newest = newest
				w.begin(a)
				room--
				place = append(place, id)
			}
			s.attempts[id] = a
		}
	}
	s.starting = append(s.starting, place...)
	return place
}

// hasLeft reports whether an incarnation is draining or has ended.
func hasLeft(v *snapshot.View, inc placement.Incarnation) bool {
	m := v.Incarnation(inc)
	return m == nil || !m.State.Alive() || m.State == placement.MemberDraining
}

func isBlocked(v *snapshot.View, id placement.Identity) bool {
	_, blocked := v.Block(snapshot.Subject{Identity: id})
	return blocked
}

// quota returns how many identities of a kind one step may place. It is zero while no member
// can take one, so waiting for a member writes nothing to the log.
func (s *Starter) quota(v *snapshot.View, kind string) (n int) {
	if _, outage := s.config.Outage(kind); outage || v.AwaitsMembers(kind) {
		return 0
	}
	_, room := v.WithRoom(kind)
	for _, r := range room {
		n += int(min(r, stepMax))
	}
	return n
}

// Prune discards what the starter no longer needs. It retains the attempts of identities that are
// starting or still failing.
func (s *Starter) Prune(v *snapshot.View, now lease.Instant) {
	maps.DeleteFunc(s.windows, func(_ laneKey, w *window) bool { return w.starting+len(w.waiting) == 0 })
	maps.DeleteFunc(s.attempts, func(id placement.Identity, a attempt) bool {
		if a.active || now < a.at.Add(DelayReset) {
			return false
		}
		e, _ := v.Lookup(id)
		return e.Phase == placement.Settled || !s.config.Wanted(v, id) || a.last == succeeded
	})
}
