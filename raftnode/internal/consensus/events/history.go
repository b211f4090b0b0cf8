package events

import (
	"slices"

	"github.com/berth/berth/placement"
)

// History is the retained events of one identity.
type History struct {
	// Events are the most recent events, oldest first.
	Events []Event
	// After is the log index after which Events is complete, with one exception. If the owner was
	// chosen at or before After, the removal caused by that member's end is missing.
	After uint64
	// More reports whether older events were omitted because of the limit.
	More bool
}

// History returns the most recent events of id up to the log index upTo, at most limit of them. The
// end of an owner appears as a Removed event.
func (r *Ring) History(id placement.Identity, limit int, upTo uint64) History {
	r.mu.RLock()
	defer r.mu.RUnlock()
	h := History{After: r.after}
	found := 0
	next := r.next // sequence number of the identity's event that follows the current one
	r.walkChain(identityHash(id), func(number uint64, e *Event) bool {
		if e.Detail != nil || e.Identity != id || e.Index > upTo {
			return true
		}
		found++
		if found > limit {
			h.More = true
			return false
		}
		if e.owns() {
			if end := r.removalByMemberEnd(e, number, next, upTo); end != nil {
				h.Events = append(h.Events, *end)
			}
		}
		h.Events = append(h.Events, *e)
		next = number
		return true
	})
	slices.Reverse(h.Events)
	if len(h.Events) > limit {
		h.Events, h.More = h.Events[len(h.Events)-limit:], true
	}
	return h
}

// ReplacedCandidate reports whether id's placement with the epoch to succeeded the one with the epoch from
// through candidate failures only. It considers events up to the log index upTo. It returns false
// if the events in between were evicted.
func (r *Ring) ReplacedCandidate(id placement.Identity, from, to placement.Epoch, upTo uint64) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	var placed *Event // the Placed event of the epoch to
	r.walkChain(identityHash(id), func(_ uint64, e *Event) bool {
		if e.Detail != nil || e.Identity != id || e.Index > upTo {
			return true
		}
		switch {
		case placed == nil:
			if e.Type == Placed && e.Epoch == to {
				placed = e
			}
		case e.Type == Failed && e.Index == placed.Index && e.Position == placed.Position:
			to, placed = e.Epoch, nil
		default:
			return false // a new placement, not the successor of a failed candidate
		}
		return to != from
	})
	return to == from
}

// WasSettled reports whether id's placement with the given epoch, or one that succeeded it through
// candidate failures, was settled by the log index upTo. It returns true if the relevant events
// were evicted.
func (r *Ring) WasSettled(id placement.Identity, epoch placement.Epoch, upTo uint64) (lived bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	var settled placement.Epoch // epoch of a settled placement or of its failed predecessor; zero if none
	var placed *Event           // the Placed event of that epoch
	known := false
	r.walkChain(identityHash(id), func(_ uint64, e *Event) bool {
		if e.Detail != nil || e.Identity != id || e.Index > upTo {
			return true
		}
		if placed != nil { // check whether it replaced a failed candidate
			settled = 0
			if e.Type == Failed && e.Index == placed.Index && e.Position == placed.Position {
				settled = e.Epoch
			}
			placed = nil
		}
		switch {
		case e.Type == Settled, e.Type == Placed && e.Now == placement.Settled:
			settled = e.Epoch
		}
		if e.Type == Placed && e.Epoch == settled {
			placed = e
		}
		lived = settled == epoch
		// reached its start, or it ended while pending
		known = lived || (e.Epoch == epoch && (e.Type == Placed || e.Was == placement.Pending))
		return !known
	})
	return lived || !known
}

// owns reports whether e.Member owns the identity after the event.
func (e *Event) owns() bool { return e.Type == Placed || e.Type == Settled || e.Type == Stopping }

// removalByMemberEnd returns a Removed event for the placement in owned if its member ended between
// the sequence numbers after and before, and at or before the log index upTo. Otherwise it returns
// nil.
func (r *Ring) removalByMemberEnd(owned *Event, after, before, upTo uint64) (removal *Event) {
	r.walkChain(incarnationHash(owned.Incarnation), func(number uint64, e *Event) bool {
		if number <= after {
			return false
		}
		if number < before && e.Type == MemberEnded && e.Incarnation == owned.Incarnation && e.Index <= upTo {
			end := *e
			end.Type, end.Identity, end.Epoch = Removed, owned.Identity, owned.Epoch
			removal = &end
		}
		return removal == nil
	})
	return removal
}
