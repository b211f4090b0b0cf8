package lease

import (
	"cmp"
	"slices"
	"time"
)

// HoldersMax is the maximum number of read leases in one tenure. It is far above the number of
// servers, because a server in a crash loop has one record per incarnation until those records
// expire.
const HoldersMax = 1024

// Record is the leader's record of one read lease (S4).
type Record struct {
	// Holder is the incarnation of the holder's process, and Name is its server name.
	Holder uint64
	Name   string
	// Low is a lower bound on the index of any state that the holder may still serve.
	Low uint64
	// Until is the latest time, on this server's clock, at which the lease can expire at the
	// holder.
	Until Instant
}

// holderTable holds the records of a tenure's read leases. The zero value is empty.
type holderTable struct {
	records map[uint64]*Record
	// Cached lower bounds on the Low and the Until of all records. They are exact after scan.
	low         uint64
	firstExpiry Instant
	dirty       bool // low may be stale, because a record with that Low was raised
}

const (
	maxIndex   = ^uint64(0)         // the minimum Low of an empty table
	maxInstant = Instant(1<<63 - 1) // the minimum Until of an empty table
)

// live returns the holder's record, or nil if it has none or the record has expired.
func (h *holderTable) live(holder uint64, now Instant) *Record {
	if r := h.records[holder]; r != nil && now < r.Until {
		return r
	}
	return nil
}

// record adds or extends a lease and returns the Low of its record. Extending a live record does
// not raise its Low, because the grant may never reach the holder (S5). ok is false if the table is
// full.
func (h *holderTable) record(r Record, now Instant) (low uint64, ok bool) {
	if old := h.live(r.Holder, now); old != nil {
		old.Until = max(old.Until, r.Until) // leadership checks overlap, so Until may arrive out of order
		return old.Low, true
	}
	if len(h.records) >= HoldersMax {
		h.scan(now)
	}
	if len(h.records) >= HoldersMax {
		return 0, false
	}
	if h.records == nil {
		h.records, h.low, h.firstExpiry = map[uint64]*Record{}, maxIndex, maxInstant
	}
	h.records[r.Holder] = &r
	h.low, h.firstExpiry = min(h.low, r.Low), min(h.firstExpiry, r.Until)
	return r.Low, true
}

// ack raises the Low of a live record.
func (h *holderTable) ack(holder, index uint64, now Instant) {
	if r := h.live(holder, now); r != nil && index > r.Low {
		h.dirty = h.dirty || r.Low == h.low
		r.Low = index
	}
}

// lowest returns the minimum Low of all live records.
func (h *holderTable) lowest(now Instant) uint64 {
	if len(h.records) == 0 {
		return maxIndex
	}
	if h.dirty || now >= h.firstExpiry {
		h.scan(now)
	}
	return h.low
}

// scan deletes expired records and recomputes the cached bounds.
func (h *holderTable) scan(now Instant) {
	h.low, h.firstExpiry, h.dirty = maxIndex, maxInstant, false
	for holder, r := range h.records {
		if now >= r.Until {
			delete(h.records, holder)
			continue
		}
		h.low, h.firstExpiry = min(h.low, r.Low), min(h.firstExpiry, r.Until)
	}
}

func (h *holderTable) list(now Instant) []Record {
	var out []Record
	for _, r := range h.records {
		if now < r.Until {
			out = append(out, *r)
		}
	}
	slices.SortFunc(out, func(a, b Record) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Holder, b.Holder)) })
	return out
}

func (h *holderTable) heldBy(index uint64, now Instant) (held Record, ok bool) {
	if h.lowest(now) >= index {
		return Record{}, false
	}
	list := h.list(now)
	return slices.MinFunc(list, func(a, b Record) int { return cmp.Or(cmp.Compare(a.Low, b.Low), cmp.Compare(b.Until, a.Until)) }), true
}

// shiftBack moves all stored instants earlier by the given duration.
func (h *holderTable) shiftBack(by time.Duration) {
	for _, r := range h.records {
		r.Until = r.Until.Add(-by)
	}
	if h.firstExpiry != maxInstant {
		h.firstExpiry = h.firstExpiry.Add(-by)
	}
}
