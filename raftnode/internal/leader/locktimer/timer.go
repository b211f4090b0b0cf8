// Package locktimer does the leader's work for locks. It renews and expires the leases of lock
// sessions, ends lock-delays, withdraws claims that no call waits for, and wakes the calls that do.
//
// A [Timer] lives for one tenure, and starts no goroutine. It holds no durable state: the next
// leader's Timer rebuilds everything from the replicated state.
package locktimer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// ErrSessionOver means that a lock session has ended or is about to expire.
var ErrSessionOver = errors.New("the session has ended")

// Group is what a [Timer] needs from the Raft group.
type Group interface {
	View() *snapshot.View
	// ConfirmLeadership returns a time after the call began at which the tenure still lasted.
	ConfirmLeadership(ctx context.Context) (lease.Instant, error)
	// Propose proposes the commands, and returns the indexes of those that may not have been applied.
	Propose(ctx context.Context, commands []fsm.Body) (failed []int)
}

// Timer holds the timers and watches of lock sessions and claims. It is safe for concurrent use.
type Timer struct {
	group Group
	now   func() lease.Instant

	mu            sync.Mutex
	leases        *lease.Sessions
	delays        lease.Timers[claimKey] // lock-delays of lost claims
	idleTimers    lease.Timers[claimKey] // timeouts of queued claims that have a Patience
	watches       map[claimKey]map[*ClaimWatch]struct{}
	joined        map[placement.SessionID]int // see JoinSession
	expiryRetries []placement.SessionID       // sessions whose expiry must be proposed again
}

// claimKey identifies one claim to one lock.
type claimKey struct {
	name  string
	token placement.Epoch
}

// New returns the Timer of a tenure that starts with g's view. now reads the lease clock.
func New(g Group, now func() lease.Instant) *Timer {
	t := &Timer{
		group:   g,
		now:     now,
		leases:  lease.NewSessions(),
		watches: map[claimKey]map[*ClaimWatch]struct{}{},
		joined:  map[placement.SessionID]int{},
	}
	t.Resync(g.View())
	return t
}

// Resync rebuilds the lock timers from v. Known timers keep their deadlines. A
// lock-delay or idle timeout that is seen for the first time starts now, as in a new tenure.
func (t *Timer) Resync(v *snapshot.View) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for s := range v.Sessions(0) {
		t.leases.Opened(s.ID, s.TTL, now)
	}
	newest := t.group.View()
	for _, id := range t.leases.All() {
		if _, open := newest.Session(id); !open {
			t.endedLocked(id)
		}
	}
	var delays, idleTimers lease.Timers[claimKey]
	keep := func(k claimKey, from *lease.Timers[claimKey], to *lease.Timers[claimKey], d time.Duration) {
		at, ok := from.At(k)
		if !ok {
			at = now.Add(d)
		}
		to.Set(k, at)
	}
	for l := range v.Locks("") {
		for c, held := range l.Claims() {
			k := claimKey{l.Name, c.Token}
			if c.Lost != placement.LockKept {
				keep(k, &t.delays, &delays, lease.Stretch(c.Delay))
			} else if !held && c.Patience > 0 {
				keep(k, &t.idleTimers, &idleTimers, c.Patience)
			}
		}
	}
	t.delays, t.idleTimers = delays, idleTimers
	for k := range t.watches {
		t.wakeClaimLocked(k)
	}
}

// Apply handles a change to a lock session or a claim. The caller must pass no other change.
func (t *Timer) Apply(c *fsm.Change, now lease.Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch c.Type {
	case fsm.SessionOpened:
		if s, open := t.group.View().Session(c.Session); open {
			t.leases.Opened(s.ID, s.TTL, now)
		}
		return
	case fsm.SessionEnded:
		t.endedLocked(c.Session)
		return
	}
	k, claim := claimKey{c.Lock.Name, c.Lock.Claim.Token}, &c.Lock.Claim
	t.idleTimers.Drop(k)
	t.delays.Drop(k)
	switch {
	case c.Type == fsm.LockQueued && claim.Patience > 0:
		t.idleTimers.Set(k, now.Add(claim.Patience))
	case c.Type == fsm.LockLost && claim.Lost != placement.LockKept && claim.Delay > 0:
		t.delays.Set(k, now.Add(lease.Stretch(claim.Delay)))
	}
	t.wakeClaimLocked(k)
}

func (t *Timer) endedLocked(id placement.SessionID) {
	t.leases.Ended(id)
	delete(t.joined, id)
}

// JoinSession registers an AcquireLock call that opened its own session. Other attempts of the same
// request share that session and may still be in flight. The call must join before it renews the
// session, and must call [Timer.LeaveSession] if it does not get the lock.
func (t *Timer) JoinSession(id placement.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, open := t.group.View().Session(id); open {
		t.joined[id]++
	}
}

// LeaveSession unregisters a call that did not get the lock. If it was the last one, LeaveSession
// closes the session, unless mayRetry is set. A call that got the lock never leaves, so its session
// stays open. Renewals are rejected from the moment of the decision, because a retry may arrive
// before the close is applied. ctx must be canceled when the tenure ends.
func (t *Timer) LeaveSession(ctx context.Context, id placement.SessionID, mayRetry bool) {
	if !t.abandon(id, mayRetry) {
		return
	}
	closeSession := func(id placement.SessionID) fsm.Body { return &fsm.CloseSession{Session: id} }
	proposeEach(ctx, t, []placement.SessionID{id}, closeSession, t.retryExpiryLocked)
}

// abandon unregisters one call from a session, and reports whether the session must be closed.
func (t *Timer) abandon(id placement.SessionID, mayRetry bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joined[id]--
	if t.joined[id] > 0 {
		return false
	}
	delete(t.joined, id)
	s, open := t.group.View().Session(id)
	if !open || mayRetry {
		return false
	}
	t.leases.Opened(s.ID, s.TTL, t.now()) // the timer may not have handled its change yet
	t.leases.Refuse(id)
	return true
}

// KeepSession renews a lock session. It returns the TTL, which the client counts from when it sent
// the request, and the locks of the session that were broken. The client must get both together: a
// broken lock becomes free once every lease that was granted without that notice has expired.
// KeepSession returns [ErrSessionOver], or the error of the leadership check.
func (t *Timer) KeepSession(ctx context.Context, id placement.SessionID) (ttl time.Duration, lost []snapshot.Lock, err error) {
	confirmed, err := t.group.ConfirmLeadership(ctx)
	if err != nil {
		return 0, nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// Invariant: the view is loaded under the lock, so it includes every expiry that the timer has
	// handled.
	v := t.group.View()
	s, open := v.Session(id)
	if open {
		t.leases.Opened(s.ID, s.TTL, confirmed) // the timer may not have handled its change yet
	}
	if !t.leases.Answer(id, open, confirmed) {
		return 0, nil, ErrSessionOver
	}
	return s.TTL, lostLocks(v, id), nil
}

// lostLocks returns the locks that a session has lost while it is still open.
func lostLocks(v *snapshot.View, id placement.SessionID) (lost []snapshot.Lock) {
	for name := range v.SessionLocks(id) {
		if c, _, _ := v.ClaimOf(id, name); c.Lost != placement.LockKept {
			l, _ := v.Lock(name)
			lost = append(lost, l)
		}
	}
	return lost
}

// SessionLeft returns an upper bound on the remaining lease of an open session, as far as this
// tenure knows.
func (t *Timer) SessionLeft(s placement.Session) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leases.Known(s.ID) {
		return lease.Stretch(s.TTL) // the session was just opened
	}
	return t.leases.Left(s.ID, t.now())
}

// DelayLeft returns an upper bound on the remaining lock-delay of a lost claim, as far as this
// tenure knows.
func (t *Timer) DelayLeft(name string, c placement.Claim) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.delays.At(claimKey{name, c.Token})
	if !ok {
		return lease.Stretch(c.Delay) // the claim was just lost
	}
	return max(0, at.Sub(t.now()))
}

// batchMax is how many commands of one type the timer proposes per tick, so that a burst of
// expiries leaves room in the proposal queue.
const batchMax = placement.BatchCommandsMax

// Due holds the expired lock sessions, lock-delays and queued claims of one tick.
type Due struct {
	sessions  []placement.SessionID
	delays    []claimKey
	withdrawn []claimKey
}

// Empty reports whether nothing is due.
func (d Due) Empty() bool { return len(d.sessions)+len(d.delays)+len(d.withdrawn) == 0 }

// TakeDue removes and returns the timers that have expired. It skips claims that are watched.
func (t *Timer) TakeDue(now lease.Instant) (due Due) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := min(len(t.expiryRetries), batchMax)
	due.sessions = append(t.leases.Expire(now, batchMax-n), t.expiryRetries[:n]...)
	t.expiryRetries = t.expiryRetries[n:]
	due.delays = t.delays.Due(now, batchMax)
	for _, k := range t.idleTimers.Due(now, batchMax) {
		if len(t.watches[k]) > 0 {
			t.idleTimers.Set(k, now.Add(placement.LockIdleTimeoutMax)) // UnwatchClaim restarts the timer
			continue
		}
		due.withdrawn = append(due.withdrawn, k)
	}
	return due
}

// Propose proposes the commands for due. Those that fail become due again.
func (t *Timer) Propose(ctx context.Context, due Due) {
	v := t.group.View()
	proposeEach(ctx, t, due.sessions, func(id placement.SessionID) fsm.Body { return &fsm.ExpireSession{Session: id} }, t.retryExpiryLocked)
	proposeEach(ctx, t, due.delays, func(k claimKey) fsm.Body { return &fsm.EndLockDelay{Name: k.name, Token: k.token} },
		func(k claimKey) { t.delays.Set(k, t.now()) })
	proposeEach(ctx, t, due.withdrawn, func(k claimKey) fsm.Body {
		l, _ := v.Lock(k.name)
		c, _, _ := l.Claim(k.token)
		return &fsm.ReleaseLock{Name: k.name, Session: max(1, c.Session), Token: k.token, WaitingAlone: true}
	}, func(k claimKey) { t.idleTimers.Set(k, t.now()) })
}

// proposeEach proposes a command for each item, and calls requeue under the lock for each that failed.
func proposeEach[T any](ctx context.Context, t *Timer, items []T, command func(T) fsm.Body, requeue func(T)) {
	if len(items) == 0 {
		return
	}
	commands := make([]fsm.Body, len(items))
	for i, item := range items {
		commands[i] = command(item)
	}
	failed := t.group.Propose(ctx, commands)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, i := range failed {
		requeue(items[i])
	}
}

func (t *Timer) retryExpiryLocked(id placement.SessionID) {
	t.expiryRetries = append(t.expiryRetries, id)
}
