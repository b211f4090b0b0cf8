package leader

import (
	"sync"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// One step examines ownedBatch placements of the members that are due, and skips up to ownedScan
	// other records. That takes a few milliseconds. Passes repeat without end, so their cost needs a limit.
	ownedBatch, ownedScan = 8192, 1 << 18
	// ownedCheck is how often the scanner checks whether a pass is due.
	ownedCheck = 500 * time.Millisecond
)

// ownedScanner tells members about their placements of kinds that settle on placement. They get no
// order for those, and could otherwise never release one that is idle before its first request. One
// pass over the view serves all members, and each pass repeats everything, so a lost message or a
// new tenure needs no handling.
type ownedScanner struct {
	mu          sync.Mutex
	subscribers map[placement.Incarnation]*ownedSubscriber
	nextCheck   lease.Instant
	due         map[ownerKind]bool // what the pass in progress covers; empty between passes
	cursor      snapshot.Cursor    // approximate, because it comes from an older view
}

type ownerKind struct {
	owner placement.Incarnation
	kind  string
}

type ownedSubscriber struct {
	timeouts map[string]time.Duration // idle timeouts, by kind
	next     map[string]lease.Instant // when each kind is due again
	session  *orders.Session
}

// SendOwned makes the driver send a session the settled placements of its member, about twice per idle
// timeout of their kind, until the session is detached. The driver omits kept identities, and kinds that
// are not in timeouts or need a confirmation.
func (d *Driver) SendOwned(session *orders.Session, timeouts map[string]time.Duration) {
	s := &d.owned
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribers == nil {
		s.subscribers = map[placement.Incarnation]*ownedSubscriber{}
	}
	s.subscribers[session.Incarnation] = &ownedSubscriber{timeouts, map[string]lease.Instant{}, session}
}

func (s *ownedScanner) unsubscribe(session *orders.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub := s.subscribers[session.Incarnation]; sub != nil && sub.session == session {
		delete(s.subscribers, session.Incarnation)
	}
}

// step continues the pass, or starts one if it is due.
func (s *ownedScanner) step(v *snapshot.View, now lease.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.due) == 0 && now >= s.nextCheck {
		s.nextCheck = now.Add(ownedCheck)
		s.beginPass(v, now)
	}
	if len(s.due) == 0 {
		return
	}
	found := map[placement.Incarnation][]orders.Order{}
	var owners []placement.Incarnation
	for due := range s.due { // any order
		owners = append(owners, due.owner)
	}
	examined, done := 0, false
	s.cursor, done = v.ScanOwned(owners, s.cursor, ownedScan, func(p snapshot.Placement) bool {
		if examined == ownedBatch {
			return false
		}
		examined++
		if e := &p.Entry; !e.Draining && s.due[ownerKind{e.Owner, p.Identity.Kind}] {
			if _, kept := v.Kept(p.Identity); !kept {
				found[e.Owner] = append(found[e.Owner], orders.Order{Identity: p.Identity, Epoch: e.Epoch, Action: orders.Adopt})
			}
		}
		return true
	})
	if done {
		s.due = nil
	}
	for inc, list := range found { // any order: members are independent
		if sub := s.subscribers[inc]; sub != nil {
			sub.session.SendDroppable(list...)
		}
	}
}

// beginPass collects the kinds of each member that are due. A kind is due at multiples of half its
// timeout, so that members with the same timeout share a pass.
func (s *ownedScanner) beginPass(v *snapshot.View, now lease.Instant) {
	s.due, s.cursor = map[ownerKind]bool{}, 0
	for inc, sub := range s.subscribers { // any order
		for kind, timeout := range sub.timeouts {
			if now >= sub.next[kind] && v.KindSettings(kind).Settle == placement.SettleOnPlace && v.MemberKindLoad(inc, kind) > 0 {
				period := max(timeout/2, ownedCheck)
				sub.next[kind] = now.Add(period - time.Duration(now)%period)
				s.due[ownerKind{inc, kind}] = true
			}
		}
	}
}
