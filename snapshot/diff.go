package snapshot

import (
	"iter"

	"github.com/berth/berth/placement"
)

// ChangeType describes how an identity differs between two views.
type ChangeType uint8

// The change types. A pending placement counts as having an owner.
const (
	// Placed means that the identity had no owner and now has one.
	Placed ChangeType = iota + 1
	// Removed means that the identity had an owner and now has none.
	Removed
	// Moved means that a different member owns the identity.
	Moved
	// Renewed means that the same member owns the identity with a different epoch.
	Renewed
	// Confirmed means that the owner has confirmed a pending placement.
	Confirmed
)

// String returns the lowercase name of the type.
func (t ChangeType) String() string {
	switch t {
	case Placed:
		return "placed"
	case Removed:
		return "removed"
	case Moved:
		return "moved"
	case Renewed:
		return "renewed"
	case Confirmed:
		return "confirmed"
	}
	return "unknown"
}

// Change is the difference between two views in one identity.
type Change struct {
	Type ChangeType
	// From and To are the placements in the two views. Owner is nil if there is no owner.
	From, To Placement
}

// Diff yields one change for each identity whose ownership differs between two views. It first
// yields identities that have an owner in from, in index order, and then the others. A tombstone
// counts as having no owner. Diff does one lookup per identity in each view.
func Diff(from, to *View) iter.Seq[Change] {
	return func(yield func(Change) bool) {
		for p := range from.Placements() {
			if p.Owner == nil {
				continue
			}
			c := Change{From: p, To: to.placement(p.Identity)}
			if c.Type = changeType(&c.From, &c.To); c.Type != 0 && !yield(c) {
				return
			}
		}
		for p := range to.Placements() {
			if p.Owner == nil {
				continue
			}
			if before := from.placement(p.Identity); before.Owner == nil && !yield(Change{Type: Placed, From: before, To: p}) {
				return
			}
		}
	}
}

func (v *View) placement(id placement.Identity) Placement {
	entry, owner := v.Lookup(id)
	return Placement{Identity: id, Entry: entry, Owner: owner}
}

// changeType classifies the change of an identity that had an owner. It returns zero if nothing
// changed.
func changeType(from, to *Placement) ChangeType {
	switch {
	case to.Owner == nil:
		return Removed
	case to.Owner.ID != from.Owner.ID:
		return Moved
	case to.Entry.Epoch != from.Entry.Epoch:
		return Renewed
	case to.Entry.Phase != from.Entry.Phase:
		return Confirmed
	}
	return 0
}
