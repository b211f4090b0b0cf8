package snapshot

import (
	"fmt"
	"iter"

	"github.com/berth/berth/placement"
)

// Limits of sessions and locks.
const (
	// SessionsMax is the maximum number of open sessions.
	SessionsMax = 1_000_000
	// SessionClaimsMax is the maximum number of locks that one session can hold or wait for. It
	// bounds the work of ending a session, which handles all its claims in one command.
	SessionClaimsMax = 1024
	// LockClaimsMax is the maximum number of claims on one lock. A lock must fit in one frame of a
	// snapshot file.
	LockClaimsMax = 1 << 15
	// ClaimsMax is the maximum total number of claims, which also bounds the number of locks.
	ClaimsMax = 1_000_000
)

// sessionRecord is a session and an index of its claims.
type sessionRecord struct {
	placement.Session
	claims tree[string, placement.Epoch] // tokens by lock name
}

// lockTables holds a view's sessions and locks.
type lockTables struct {
	sessions tree[placement.SessionID, sessionRecord]
	locks    tree[string, lockRecord]
	claims   int    // total number of claims
	digest   uint64 // sum of the digests of sessions, locks and claims
}

// Session returns the session with the given ID. ok is false if it is not open.
func (v *View) Session(id placement.SessionID) (s placement.Session, ok bool) {
	r := v.lockTables.sessions.get(id)
	if r == nil {
		return s, false
	}
	return r.Session, true
}

// Sessions yields the open sessions whose IDs are greater than above, in ascending order, which is
// the order in which they were opened.
func (v *View) Sessions(above placement.SessionID) iter.Seq[placement.Session] {
	return func(yield func(placement.Session) bool) {
		for _, r := range v.lockTables.sessions.from(above) {
			if !yield(r.Session) {
				return
			}
		}
	}
}

// SessionCount returns the number of open sessions, which is at most [SessionsMax].
func (v *View) SessionCount() int { return v.lockTables.sessions.count }

// SessionLocks yields the name and token of each lock that a session holds or waits for, in order
// of name. It includes broken claims that have not been removed yet.
func (v *View) SessionLocks(id placement.SessionID) iter.Seq2[string, placement.Epoch] {
	return func(yield func(string, placement.Epoch) bool) {
		r := v.lockTables.sessions.get(id)
		if r == nil {
			return
		}
		for name, token := range r.claims.from("") {
			if !yield(name, *token) {
				return
			}
		}
	}
}

// SessionClaimCount returns the number of locks that a session holds or waits for, which is at most
// [SessionClaimsMax].
func (v *View) SessionClaimCount(id placement.SessionID) int {
	r := v.lockTables.sessions.get(id)
	if r == nil {
		return 0
	}
	return r.claims.count
}

// OpenSession adds a session. It must be valid, and its ID must be greater than all previous ones.
func (e *Editor) OpenSession(s placement.Session) {
	if e.v.lockTables.sessions.get(s.ID) != nil {
		panic(fmt.Sprintf("snapshot: session %#x is already open", s.ID))
	}
	t := &e.v.lockTables
	t.sessions.add(e.v.gen, s.ID, sessionRecord{Session: s})
	t.digest += sessionDigest(&s)
	if ttl := uint64(s.TTL); ttl > e.v.Cluster.MaxSessionTTL {
		e.v.Cluster.MaxSessionTTL = ttl
	}
}

// CloseSession removes a session. Each of its claims must have been removed or marked as lost. Lost
// claims outlive the session and keep holding their locks.
func (e *Editor) CloseSession(id placement.SessionID) {
	t := &e.v.lockTables
	r := t.sessions.get(id)
	for name, token := range r.claims.from("") {
		if t.locks.get(name).claims.get(*token).Lost == placement.LockKept {
			panic(fmt.Sprintf("snapshot: close session %#x: it still has a claim on %q", id, name))
		}
		t.digest -= linkDigest(id, name, *token)
	}
	t.digest -= sessionDigest(&r.Session)
	t.sessions.remove(e.v.gen, id)
}

// DropSessions removes all sessions and locks.
func (e *Editor) DropSessions() { e.v.lockTables = lockTables{} }

func sessionDigest(s *placement.Session) uint64 {
	return foldCaller(foldText(foldText(fold(fold(1, uint64(s.ID)), uint64(s.TTL)), s.Holder), s.Owner), s.Caller)
}

// linkDigest returns the digest of one entry in a session's index of claims.
func linkDigest(id placement.SessionID, name string, token placement.Epoch) uint64 {
	return foldText(fold(fold(2, uint64(id)), uint64(token)), name)
}
