package snapshot

import (
	"fmt"
	"iter"

	"github.com/berth/berth/placement"
)

// lockRecord is the state of a lock. A lock exists only while it has at least one claim.
//
// Claims are ordered by token. Those up to granted hold the lock, and the rest wait. Granting the
// next claim only advances granted, so the queue is FIFO and each holder's token is higher than all
// earlier ones.
type lockRecord struct {
	permits uint32
	held    int // number of claims up to granted
	granted placement.Epoch
	claims  tree[placement.Epoch, placement.Claim]
}

// Lock is the state of a lock in one view.
type Lock struct {
	// Name is the lock's name.
	Name string
	// Use summarizes the lock's mode, holders and waiters.
	Use placement.LockUse

	record *lockRecord
}

// Lock returns the named lock. ok is false if it has no holders or waiters. Otherwise l.Name is the
// view's own copy of the name.
func (v *View) Lock(name string) (l Lock, ok bool) {
	n := v.lockTables.locks.node(name)
	if n == nil {
		return Lock{Name: name}, false
	}
	return lockOf(n.key, &n.value), true
}

func lockOf(name string, r *lockRecord) Lock {
	l := Lock{Name: name, record: r}
	_, oldest, _ := r.claims.after(0)
	l.Use = placement.LockUse{Mode: oldest.Mode, Permits: r.permits, Held: r.held, Waiting: r.claims.count - r.held}
	return l
}

// Locks yields the locks whose names are greater than above, in ascending order.
func (v *View) Locks(above string) iter.Seq[Lock] {
	return func(yield func(Lock) bool) {
		for name, r := range v.lockTables.locks.from(above) {
			if !yield(lockOf(name, r)) {
				return
			}
		}
	}
}

// LockCount returns the number of locks that have holders or waiters.
func (v *View) LockCount() int { return v.lockTables.locks.count }

// ClaimCount returns the total number of claims on all locks, which is at most [ClaimsMax].
func (v *View) ClaimCount() int { return v.lockTables.claims }

// Claims yields the lock's claims in token order: first the holders, paired with true, and then the
// waiters.
func (l Lock) Claims() iter.Seq2[placement.Claim, bool] {
	return func(yield func(placement.Claim, bool) bool) {
		if l.record == nil {
			return
		}
		for token, c := range l.record.claims.from(0) {
			if !yield(*c, token <= l.record.granted) {
				return
			}
		}
	}
}

// Claim returns the claim with the given token. held reports whether it holds the lock, which
// includes a lost claim that has not been removed yet.
func (l Lock) Claim(token placement.Epoch) (c placement.Claim, held, ok bool) {
	if l.record == nil {
		return c, false, false
	}
	at := l.record.claims.get(token)
	if at == nil {
		return c, false, false
	}
	return *at, token <= l.record.granted, true
}

// Next returns the first waiting claim.
func (l Lock) Next() (c placement.Claim, ok bool) {
	if l.record == nil {
		return c, false
	}
	_, at, ok := l.record.claims.after(l.record.granted)
	if !ok {
		return c, false
	}
	return *at, true
}

// ClaimOf returns a session's claim on the named lock.
func (v *View) ClaimOf(id placement.SessionID, name string) (c placement.Claim, held, ok bool) {
	l, _ := v.Lock(name)
	return v.ClaimOn(id, l)
}

// ClaimOn is like [View.ClaimOf] for a lock of this view that the caller has already looked up.
func (v *View) ClaimOn(id placement.SessionID, l Lock) (c placement.Claim, held, ok bool) {
	if l.record == nil {
		return c, false, false
	}
	s := v.lockTables.sessions.get(id)
	if s == nil {
		return c, false, false
	}
	if first := l.record.claims.root; first.value.Session == id { // always, for an uncontended lock
		return l.Claim(first.key)
	}
	token := s.claims.get(l.Name)
	if token == nil {
		return c, false, false
	}
	return l.Claim(*token)
}

// AddClaim appends a waiting claim to a lock's queue. permits is the size of a semaphore. The
// editor retains name.
//
// The claim's session must be open and have no other claim on the lock. The token must be higher
// than all previous tokens of the lock, and the mode and permits must be compatible with the
// existing claims.
func (e *Editor) AddClaim(name string, permits uint32, c placement.Claim) {
	e.checkNewClaim(name, &c)
	e.addClaim(name, permits, c, false)
}

// AddHolder is a faster [Editor.AddClaim] followed by [Editor.Grant], for a lock without waiting
// claims.
func (e *Editor) AddHolder(name string, permits uint32, c placement.Claim) {
	e.checkNewClaim(name, &c)
	e.addClaim(name, permits, c, true)
}

func (e *Editor) checkNewClaim(name string, c *placement.Claim) {
	if e.v.lockTables.sessions.get(c.Session) == nil || c.Lost != placement.LockKept {
		panic(fmt.Sprintf("snapshot: claim %+v on lock %q is lost or has no open session", *c, name))
	}
}

func (e *Editor) addClaim(name string, permits uint32, c placement.Claim, holds bool) {
	t := &e.v.lockTables
	var l *lockRecord
	if t.locks.get(name) == nil {
		l = t.locks.add(e.v.gen, name, lockRecord{permits: permits})
	} else {
		l = t.locks.edit(e.v.gen, name)
		t.digest -= lockDigest(name, l)
	}
	passesWaiters := holds && l.held != l.claims.count
	if l.permits != permits || c.Token <= l.granted || passesWaiters {
		panic(fmt.Sprintf("snapshot: claim %+v has the wrong permits, a stale token or waiters before it on lock %q", c, name))
	}
	l.claims.add(e.v.gen, c.Token, c)
	if holds {
		l.granted = c.Token
		l.held++
	}
	t.claims++
	t.digest += lockDigest(name, l) + claimDigest(name, &c)
	if t.sessions.get(c.Session) != nil { // a lost claim outlives its session
		t.sessions.edit(e.v.gen, c.Session).claims.add(e.v.gen, name, c.Token)
		t.digest += linkDigest(c.Session, name, c.Token)
	}
}

// Grant grants the lock to the first waiting claim and returns that claim. It panics if there is
// none.
func (e *Editor) Grant(name string) placement.Claim {
	t := &e.v.lockTables
	l := t.locks.edit(e.v.gen, name)
	t.digest -= lockDigest(name, l)
	token, c, ok := l.claims.after(l.granted)
	if !ok {
		panic(fmt.Sprintf("snapshot: grant lock %q: no waiting claim", name))
	}
	l.granted = token
	l.held++
	t.digest += lockDigest(name, l)
	return *c
}

// SetClaim updates the claim with the same token. Its session and mode must not change.
func (e *Editor) SetClaim(name string, c placement.Claim) {
	t := &e.v.lockTables
	at := t.locks.edit(e.v.gen, name).claims.edit(e.v.gen, c.Token)
	t.digest += claimDigest(name, &c) - claimDigest(name, at)
	*at = c
}

// RemoveClaim removes a claim, which must exist. Removing the last claim deletes the lock.
func (e *Editor) RemoveClaim(name string, token placement.Epoch) {
	t := &e.v.lockTables
	l := t.locks.get(name)
	c := *l.claims.get(token)
	t.digest -= claimDigest(name, &c) + lockDigest(name, l)
	t.claims--
	if l.claims.count == 1 {
		t.locks.remove(e.v.gen, name)
	} else {
		l = t.locks.edit(e.v.gen, name)
		l.claims.remove(e.v.gen, token)
		if token <= l.granted {
			l.held--
		}
		t.digest += lockDigest(name, l)
	}
	if t.sessions.get(c.Session) == nil {
		return // a lost claim outlived its session
	}
	t.sessions.edit(e.v.gen, c.Session).claims.remove(e.v.gen, name)
	t.digest -= linkDigest(c.Session, name, token)
}

// setGranted sets a lock's holders during decoding.
func (e *Editor) setGranted(name string, token placement.Epoch, held int) {
	t := &e.v.lockTables
	l := t.locks.edit(e.v.gen, name)
	t.digest -= lockDigest(name, l)
	l.granted, l.held = token, held
	t.digest += lockDigest(name, l)
}

func lockDigest(name string, l *lockRecord) uint64 {
	return foldText(fold(fold(fold(3, uint64(l.permits)), uint64(l.held)), uint64(l.granted)), name)
}

func claimDigest(name string, c *placement.Claim) uint64 {
	x := fold(fold(4, uint64(c.Token)), uint64(c.Session))
	x = fold(fold(x, uint64(c.Mode)|uint64(c.Lost)<<8), uint64(c.Delay))
	return foldText(fold(x, uint64(c.Patience)), name)
}

// foldLocks mixes sessions and locks into the digest x. sum is the sum of their digests. If the
// cluster has never had a session, it returns x unchanged.
func (v *View) foldLocks(x, sum uint64) uint64 {
	t := &v.lockTables
	if v.Cluster.MaxSessionTTL != 0 {
		x = fold(x, v.Cluster.MaxSessionTTL)
	}
	if t.sessions.count|t.locks.count == 0 {
		return x
	}
	x = fold(fold(x, uint64(t.sessions.count)), uint64(t.locks.count))
	return fold(fold(x, uint64(t.claims)), sum)
}

// sumLocks recomputes the sum of the digests of sessions and locks. It covers each claim twice:
// from the lock and from the session.
func (v *View) sumLocks() (sum uint64) {
	for _, s := range v.lockTables.sessions.from(0) {
		sum += sessionDigest(&s.Session)
		for name, token := range s.claims.from("") {
			sum += linkDigest(s.ID, name, *token)
		}
	}
	for name, l := range v.lockTables.locks.from("") {
		recomputed := lockRecord{permits: l.permits, granted: l.granted}
		for token, c := range l.claims.from(0) {
			sum += claimDigest(name, c)
			if token <= l.granted {
				recomputed.held++
			}
		}
		sum += lockDigest(name, &recomputed)
	}
	return sum
}
