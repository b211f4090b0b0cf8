package snapshot

import (
	"iter"
	"slices"

	"github.com/berth/berth/placement"
)

// LockChangeType describes how the holders of a lock differ between two views.
type LockChangeType uint8

// The lock change types.
const (
	// LockGranted means that the lock had no holder and now has one.
	LockGranted LockChangeType = iota + 1
	// LockReleased means that the lock had a holder and now has none.
	LockReleased
	// LockMoved means that the lock is held under different tokens, by the same or other sessions.
	LockMoved
)

// String returns the lowercase name of the type.
func (t LockChangeType) String() string {
	switch t {
	case LockGranted:
		return "granted"
	case LockReleased:
		return "released"
	case LockMoved:
		return "moved"
	}
	return "unknown"
}

// LockChange is the difference between two views in one lock.
type LockChange struct {
	Type LockChangeType
	// From and To are the lock in the two views. A lock that is absent from a view has a name but
	// no claims.
	From, To Lock
}

// Holders yields, in token order, the claims that hold the lock and are not lost.
func (l Lock) Holders() iter.Seq[placement.Claim] {
	return func(yield func(placement.Claim) bool) {
		for c, held := range l.Claims() {
			if !held || (c.Lost == placement.LockKept && !yield(c)) {
				return
			}
		}
	}
}

// DiffLocks yields the locks whose holders differ between two views, in order of name. It ignores
// waiting claims. It makes one pass over the locks of each view.
func DiffLocks(from, to *View) iter.Seq[LockChange] {
	return func(yield func(LockChange) bool) {
		next, stop := iter.Pull(to.Locks(""))
		defer stop()
		b, more := next()
		for a := range from.Locks("") {
			for ; more && b.Name < a.Name; b, more = next() {
				if !yieldLock(yield, Lock{Name: b.Name}, b) {
					return
				}
			}
			other := Lock{Name: a.Name}
			if more && b.Name == a.Name {
				other = b
				b, more = next()
			}
			if !yieldLock(yield, a, other) {
				return
			}
		}
		for ; more; b, more = next() {
			if !yieldLock(yield, Lock{Name: b.Name}, b) {
				return
			}
		}
	}
}

// yieldLock yields the change of one lock, if there is one, and reports whether to continue.
func yieldLock(yield func(LockChange) bool, from, to Lock) bool {
	a, b := slices.Collect(from.Holders()), slices.Collect(to.Holders())
	same := func(x, y placement.Claim) bool { return x.Token == y.Token }
	switch {
	case slices.EqualFunc(a, b, same):
		return true
	case len(a) == 0:
		return yield(LockChange{LockGranted, from, to})
	case len(b) == 0:
		return yield(LockChange{LockReleased, from, to})
	}
	return yield(LockChange{LockMoved, from, to})
}
