package leader

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// ErrSessionOver means that a lock session has ended or is about to expire.
var ErrSessionOver = errors.New("the session has ended")

// lockState holds the driver's timers and watches for lock sessions and claims.
type lockState struct {
	leases     *lease.Sessions
	delays     lease.Timers[claimKey] // lock-delays of lost claims
	idleTimers lease.Timers[claimKey] // timeouts of queued claims that have a Patience
	watches    map[claimKey]map[*ClaimWatch]struct{}
	joined     map[placement.SessionID]int // see JoinSession
}

// claimKey identifies one claim to one lock.
type claimKey struct {
	name  string
	token placement.Epoch
}

func newLockState() lockState {
	return lockState{leases: lease.NewSessions(), watches: map[claimKey]map[*ClaimWatch]struct{}{}, joined: map[placement.SessionID]int{}}
}

// resyncLocksLocked rebuilds the lock timers from v. Known timers keep their deadlines. A
// lock-delay or idle timeout that is seen for the first time starts now, as in a new tenure.
func (d *Driver) resyncLocksLocked(v *snapshot.View, now lease.Instant) {
	w := &d.mu.locks
	for s := range v.Sessions(0) {
		w.leases.Opened(s.ID, s.TTL, now)
	}
	newest := d.group.View()
	for _, id := range w.leases.All() {
		if _, open := newest.Session(id); !open {
			w.endedLocked(id)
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
				keep(k, &w.delays, &delays, lease.Stretch(c.Delay))
			} else if !held && c.Patience > 0 {
				keep(k, &w.idleTimers, &idleTimers, c.Patience)
			}
		}
	}
	w.delays, w.idleTimers = delays, idleTimers
	for k := range w.watches {
		d.wakeClaimLocked(k)
	}
}

// applyLockChangeLocked handles a change to a lock session or a claim.
func (d *Driver) applyLockChangeLocked(c *fsm.Change, now lease.Instant) {
	w := &d.mu.locks
	switch c.Type {
	case fsm.SessionOpened:
		if s, open := d.group.View().Session(c.Session); open {
			w.leases.Opened(s.ID, s.TTL, now)
		}
		return
	case fsm.SessionEnded:
		w.endedLocked(c.Session)
		return
	}
	k, claim := claimKey{c.Lock.Name, c.Lock.Claim.Token}, &c.Lock.Claim
	w.idleTimers.Drop(k)
	w.delays.Drop(k)
	switch {
	case c.Type == fsm.LockQueued && claim.Patience > 0:
		w.idleTimers.Set(k, now.Add(claim.Patience))
	case c.Type == fsm.LockLost && claim.Lost != placement.LockKept && claim.Delay > 0:
		w.delays.Set(k, now.Add(lease.Stretch(claim.Delay)))
	}
	d.wakeClaimLocked(k)
}

func (w *lockState) endedLocked(id placement.SessionID) {
	w.leases.Ended(id)
	delete(w.joined, id)
}

// JoinSession registers an AcquireLock call that opened its own session. Other attempts of the same
// request share that session and may still be in flight. The call must join before it renews the
// session, and must call [Driver.LeaveSession] if it does not get the lock.
func (d *Driver) JoinSession(id placement.SessionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, open := d.group.View().Session(id); open {
		d.mu.locks.joined[id]++
	}
}

// LeaveSession unregisters a call that did not get the lock. If it was the last one, LeaveSession
// closes the session, unless mayRetry is set. A call that got the lock never leaves, so its session
// stays open. Renewals are rejected from the moment of the decision, because a retry may arrive
// before the close is applied. ctx must be canceled when the tenure ends.
func (d *Driver) LeaveSession(ctx context.Context, id placement.SessionID, mayRetry bool) {
	if !d.abandon(id, mayRetry) {
		return
	}
	out, err := proposeEach(ctx, d.group, []placement.SessionID{id}, func(id placement.SessionID) fsm.Body { return &fsm.CloseSession{Session: id} })
	d.requeueFailed(1, out, err, func(int, lease.Instant) { d.mu.expiryRetries = append(d.mu.expiryRetries, id) })
}

// abandon unregisters one call from a session, and reports whether the session must be closed.
func (d *Driver) abandon(id placement.SessionID, mayRetry bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := &d.mu.locks
	if w.joined[id]--; w.joined[id] > 0 {
		return false
	}
	delete(w.joined, id)
	s, open := d.group.View().Session(id)
	if !open || mayRetry {
		return false
	}
	w.leases.Opened(s.ID, s.TTL, d.config.Now()) // the driver may not have handled its change yet
	w.leases.Refuse(id)
	return true
}

// KeepSession renews a lock session. It returns the TTL, which the client counts from when it sent
// the request, and the locks of the session that were broken. The client must get both together: a
// broken lock becomes free once every lease that was granted without that notice has expired.
// KeepSession returns [ErrSessionOver], or the error of the leadership check.
func (d *Driver) KeepSession(ctx context.Context, id placement.SessionID) (ttl time.Duration, lost []snapshot.Lock, err error) {
	p, err := d.group.Pulse(ctx, d.config.Patience)
	if err != nil {
		return 0, nil, err
	}
	if p.Tenure != d.tenure {
		return 0, nil, group.ErrNotLeader // this driver's lease table belongs to another tenure
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	// Invariant: the view is loaded under the lock, so it includes every expiry that the driver has
	// handled.
	v := d.group.View()
	s, open := v.Session(id)
	if open {
		d.mu.locks.leases.Opened(s.ID, s.TTL, p.T0) // the driver may not have handled its change yet
	}
	if !d.mu.locks.leases.Answer(id, open, p.T0) {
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
func (d *Driver) SessionLeft(s placement.Session) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.mu.locks.leases.Known(s.ID) {
		return lease.Stretch(s.TTL) // the session was just opened
	}
	return d.mu.locks.leases.Left(s.ID, d.config.Now())
}

// DelayLeft returns an upper bound on the remaining lock-delay of a lost claim, as far as this
// tenure knows.
func (d *Driver) DelayLeft(name string, c placement.Claim) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, ok := d.mu.locks.delays.At(claimKey{name, c.Token})
	if !ok {
		return lease.Stretch(c.Delay) // the claim was just lost
	}
	return max(0, at.Sub(d.config.Now()))
}

// ClaimWatch signals that a claim may have changed. A watched claim has a waiting call, so it does
// not time out.
type ClaimWatch struct {
	// C is ready if the claim has changed since the last receive, or if the driver missed changes.
	C         chan struct{}
	key       claimKey
	lingering bool // the call was canceled and waits for a retry
	joined    bool // another watch of the claim started while this one lingered
	decided   bool // another watch ended without having to yield the claim
}

// WatchClaim watches a claim. The caller must check the state after this call and after each
// receive from C, and must call [Driver.UnwatchClaim] when done.
func (d *Driver) WatchClaim(name string, token placement.Epoch) *ClaimWatch {
	w := &ClaimWatch{C: make(chan struct{}, 1), key: claimKey{name, token}}
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.mu.locks.watches[w.key]
	if all == nil {
		all = map[*ClaimWatch]struct{}{}
		d.mu.locks.watches[w.key] = all
	}
	for other := range all {
		other.joined = true
	}
	all[w] = struct{}{}
	return w
}

// LingerOnClaim records that the call of w was canceled and may be retried.
func (d *Driver) LingerOnClaim(w *ClaimWatch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w.lingering, w.joined = true, false
}

// UnwatchClaim ends a watch. Ending the last watch of a claim restarts its idle timeout. Ending a
// watch again changes nothing.
//
// It reports whether the caller must yield the claim to another attempt instead of withdrawing it.
// That other attempt's client may hold the lock by now, and must not lose it to an abandoned
// earlier attempt. The caller must yield if another watch of the claim:
//   - is active and not lingering,
//   - started while this one lingered, or
//   - ended without having to yield.
func (d *Driver) UnwatchClaim(w *ClaimWatch) (yield bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.mu.locks.watches[w.key]
	_, registered := all[w]
	delete(all, w)
	yield = w.decided || w.lingering && w.joined
	for other := range all {
		yield = yield || !other.lingering
	}
	for other := range all {
		other.decided = other.decided || registered && !yield
	}
	if !registered || len(all) > 0 {
		return yield
	}
	delete(d.mu.locks.watches, w.key)
	if _, waits := d.mu.locks.idleTimers.At(w.key); waits {
		l, _ := d.group.View().Lock(w.key.name)
		if c, held, ok := l.Claim(w.key.token); ok && !held {
			d.mu.locks.idleTimers.Set(w.key, d.config.Now().Add(c.Patience))
		}
	}
	return yield
}

func (d *Driver) wakeClaimLocked(k claimKey) {
	for w := range d.mu.locks.watches[k] {
		select {
		case w.C <- struct{}{}:
		default:
		}
	}
}

// lockBatch is how many commands of one type the driver proposes per tick, so that a burst of
// expiries leaves room in the proposal queue.
const lockBatch = placement.BatchCommandsMax

// dueLocks holds the expired lock sessions, lock-delays and queued claims of one tick.
type dueLocks struct {
	sessions  []placement.SessionID
	delays    []claimKey
	withdrawn []claimKey
}

// takeDueLocks removes and returns the timers that have expired. It skips claims that are watched.
func (d *Driver) takeDueLocks(now lease.Instant) (due dueLocks) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := &d.mu.locks
	n := min(len(d.mu.expiryRetries), lockBatch)
	due.sessions = append(w.leases.Expire(now, lockBatch-n), d.mu.expiryRetries[:n]...)
	d.mu.expiryRetries = d.mu.expiryRetries[n:]
	due.delays = w.delays.Due(now, lockBatch)
	for _, k := range w.idleTimers.Due(now, lockBatch) {
		if len(w.watches[k]) > 0 {
			w.idleTimers.Set(k, now.Add(placement.LockPatienceMax)) // UnwatchClaim restarts the timer
			continue
		}
		due.withdrawn = append(due.withdrawn, k)
	}
	return due
}

// proposeLocks proposes the commands for due. A later tick retries those that fail.
func (d *Driver) proposeLocks(ctx context.Context, due dueLocks) {
	v := d.group.View()
	if len(due.sessions) > 0 {
		out, err := proposeEach(ctx, d.group, due.sessions, func(id placement.SessionID) fsm.Body { return &fsm.ExpireSession{Session: id} })
		d.requeueFailed(len(due.sessions), out, err, func(i int, _ lease.Instant) { d.mu.expiryRetries = append(d.mu.expiryRetries, due.sessions[i]) })
	}
	if len(due.delays) > 0 {
		out, err := proposeEach(ctx, d.group, due.delays, func(k claimKey) fsm.Body { return &fsm.EndLockDelay{Name: k.name, Token: k.token} })
		d.requeueFailed(len(due.delays), out, err, func(i int, now lease.Instant) { d.mu.locks.delays.Set(due.delays[i], now) })
	}
	if len(due.withdrawn) > 0 {
		out, err := proposeEach(ctx, d.group, due.withdrawn, func(k claimKey) fsm.Body {
			l, _ := v.Lock(k.name)
			c, _, _ := l.Claim(k.token)
			return &fsm.ReleaseLock{Name: k.name, Session: max(1, c.Session), Token: k.token, WaitingAlone: true}
		})
		d.requeueFailed(len(due.withdrawn), out, err, func(i int, now lease.Instant) { d.mu.locks.idleTimers.Set(due.withdrawn[i], now) })
	}
}

// requeueFailed calls requeue, under the lock, for each of n proposals that failed.
func (d *Driver) requeueFailed(n int, outcomes []group.Outcome, err error, requeue func(i int, now lease.Instant)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range n {
		if err != nil || outcomes[i].Err != nil {
			requeue(i, d.config.Now())
		}
	}
}
