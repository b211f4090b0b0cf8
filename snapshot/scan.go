package snapshot

import (
	"strings"

	"github.com/berth/berth/placement"
)

// scanAll is a scan limit that is never reached.
const scanAll = int(^uint(0) >> 1)

// Filter selects placements. The zero value selects all that are not Absent.
type Filter struct {
	// Kind, if not empty, selects identities of that kind.
	Kind string
	// Prefix selects keys that start with these bytes.
	Prefix string
	// Member, if not empty, selects placements that this member owns.
	Member placement.MemberID
	// Phase, if not Absent, selects entries in that phase.
	Phase placement.Phase
	// Unsettled excludes Settled entries.
	Unsettled bool
	// Open selects entries that need action by their owner: those that are Pending, and those that
	// it must release.
	Open bool
}

// Cursor is a position in the placements of one view. Zero is the start.
type Cursor uint64

// cursorRecordBits is the number of low bits of a Cursor that hold the record number. The bucket is
// in the bits above. Colliding keys can make a bucket arbitrarily large, and 31 bits is the most
// that fits an int on all platforms.
const cursorRecordBits = 31

// cursorOf returns the position just before the given record of a bucket.
func cursorOf(bucket, record int) Cursor { return Cursor(bucket)<<cursorRecordBits | Cursor(record) }

// Scan examines up to limit records in index order, starting at from, and calls take for each
// placement that matches f. If take returns false, the scan stops before that placement. Pass next
// to resume the scan, on the same view and with any filter. done reports that the end was reached.
//
// Each bucket also counts against limit, even if it is empty, so limit bounds the work for any
// filter.
func (v *View) Scan(f Filter, from Cursor, limit int, take func(Placement) bool) (next Cursor, done bool) {
	kind, known := v.kinds.get(f.Kind)
	if f.Kind != "" && !known {
		return from, true
	}
	return v.scan(from, limit, func(r record) bool {
		k := r.key()
		if (f.Kind != "" && k.kind != kind) || (f.Prefix != "" && !k.hasPrefix(f.Prefix)) {
			return true
		}
		var e placement.Entry
		owner := v.resolve(r.value(), &e)
		return !f.matches(&e, owner) || take(Placement{v.identity(k), e, owner})
	})
}

// ScanOwned is like [View.Scan], but calls take for the Settled placements of some incarnations. It
// skips other records without decoding them.
func (v *View) ScanOwned(owners []placement.Incarnation, from Cursor, limit int, take func(Placement) bool) (next Cursor, done bool) {
	var wanted []bool // by slot
	for _, inc := range owners {
		if slot, ok := v.incarnations.get(incarnationKey(inc)); ok {
			wanted = append(wanted, make([]bool, max(0, int(slot)+1-len(wanted)))...)
			wanted[slot] = true
		}
	}
	return v.scan(from, limit, func(r record) bool {
		s := r.value()
		if s.phase() != placement.Settled || int(s.slot()) >= len(wanted) || !wanted[s.slot()] {
			return true
		}
		var e placement.Entry
		owner := v.resolve(s, &e)
		return owner == nil || take(Placement{v.identity(r.key()), e, owner})
	})
}

// scan is like Scan, but yields every stored record, including garbage.
func (v *View) scan(from Cursor, limit int, take func(record) bool) (next Cursor, done bool) {
	record := int(from & (1<<cursorRecordBits - 1))
	for b := int(min(uint64(from>>cursorRecordBits), bucketsMax)); b < v.table.buckets; b, record = b+1, 0 {
		if limit <= 0 {
			return cursorOf(b, record), false
		}
		limit--
		p := v.table.page(b)
		if p == nil {
			continue
		}
		for ; record < p.count(); record++ {
			if limit <= 0 || !take(p.record(record)) {
				return cursorOf(b, record), false
			}
			limit--
		}
	}
	return cursorOf(v.table.buckets, 0), true
}

// ScanEnded is like [View.Scan], but calls take for the placements that an incarnation owned when
// it ended, with the entries that they had then. If inc is zero, it covers all incarnations that
// ended at the view's index.
//
// The result is only complete on the view of the log index at which the incarnation ended. Later
// views lose these records.
func (v *View) ScanEnded(
	inc placement.Incarnation, from Cursor, limit int, take func(placement.Identity, placement.Entry) bool,
) (next Cursor, done bool) {
	slot, ok := v.incarnations.get(incarnationKey(inc))
	if inc != 0 && (!ok || v.slots.at(slot).hidden) {
		return from, true
	}
	return v.scan(from, limit, func(r record) bool {
		s := r.value()
		if s.phase() == placement.Tombstone || (inc != 0 && s.slot() != slot) {
			return true
		}
		owner := v.slots.at(s.slot()).member
		if inc == 0 && owner.Ended != v.Index {
			return true
		}
		e := placement.Entry{
			Phase:    s.phase(),
			Attempt:  s.attempt(),
			Draining: s.draining(),
			Reason:   s.reason(),
			Owner:    owner.Incarnation,
			Epoch:    placement.Epoch(s.number),
		}
		return take(v.identity(r.key()), e)
	})
}

// matches reports whether the filter selects a visible entry.
func (f *Filter) matches(e *placement.Entry, owner *placement.Member) bool {
	return e.Phase != placement.Absent &&
		(f.Phase == placement.Absent || e.Phase == f.Phase) &&
		(!f.Unsettled || e.Phase != placement.Settled) &&
		(!f.Open || e.Phase == placement.Pending || e.Draining) &&
		(f.Member == "" || (owner != nil && owner.ID == f.Member))
}

// hasPrefix reports whether the key's string form starts with prefix.
func (k *key) hasPrefix(prefix string) bool {
	if !k.packed {
		return strings.HasPrefix(k.text, prefix)
	}
	text := k.uuid.text()
	return len(text) >= len(prefix) && string(text[:len(prefix)]) == prefix
}
