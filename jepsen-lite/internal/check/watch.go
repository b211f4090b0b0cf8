package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// The ways in which a stream can violate the watch guarantees.
const (
	notFiltered     = "not filtered"     // an event that does not match the filter
	notOrdered      = "not ordered"      // an event after one with a later position
	notUnique       = "not unique"       // a duplicate event
	notBookmarkable = "not bookmarkable" // an event at or below the index of an earlier mark
	notResumable    = "not resumable"    // an event at or below the index from which the stream resumed
	notReliable     = "not reliable"     // an event is missing, or differs from the log or another stream
)

// segment is the part of a stream from one open or reset to the next.
type segment struct {
	stream uint64           // the stream's number in the history
	kind   string           // filter; empty matches everything
	prefix string           // filter on the key
	since  uint64           // the segment starts after this log index
	from   int64            // time of the first record
	to     int64            // time of the last record
	events []*history.Watch // in the order of arrival
	// complete is the index up to which all events have been sent, or zero.
	complete uint64
	entries  []*history.Watch // the records of the snapshot, if the segment has one
	reset    bool             // it starts with a reset
}

func checkWatch(h *history.History, o *Options, f *findings) {
	var all []*segment
	for _, list := range groupByStream(h) {
		all = append(all, splitSegments(list, f)...)
	}
	for _, s := range all {
		if s.complete == 0 && len(s.events) == 0 {
			continue // an empty segment proves nothing
		}
		f.checked += max(1, len(s.events))
		if o.Log != nil {
			s.compareWithLog(o.Log, f)
		}
	}
	compareSegments(all, f)
}

// groupByStream returns the watch messages grouped by stream, each in time order.
func groupByStream(h *history.History) [][]*history.Timed[history.Watch] {
	by := map[uint64][]*history.Timed[history.Watch]{}
	for i := range h.Watches {
		w := &h.Watches[i]
		by[w.V.Stream] = append(by[w.V.Stream], w)
	}
	var list [][]*history.Timed[history.Watch]
	for _, n := range slices.Sorted(maps.Keys(by)) {
		list = append(list, by[n])
	}
	return list
}

// splitSegments splits a stream into segments, and checks the filter and order of its events.
func splitSegments(list []*history.Timed[history.Watch], f *findings) []*segment {
	var all []*segment
	var s *segment
	for _, w := range list {
		v := &w.V
		report := func(property string) {
			f.violation(fmt.Sprintf("stream %d", v.Stream), s.from, w.At, nil, "%s: %s", property, describeEvent(v))
		}
		switch {
		case v.What == history.WatchOpen:
			s = &segment{stream: v.Stream, kind: v.Kind, prefix: v.Prefix, since: v.Index, from: w.At}
			all = append(all, s)
		case s == nil:
			continue
		case v.What == history.WatchReset:
			s = &segment{stream: v.Stream, kind: s.kind, prefix: s.prefix, since: v.Index, from: w.At, reset: true}
			all = append(all, s)
		case v.What == history.WatchEntry:
			if v.Type == "" { // a placement
				s.entries = append(s.entries, v)
			}
		case v.What == history.WatchMark:
			s.complete = max(s.complete, v.Index)
		case v.What == history.WatchEvent:
			if property := s.add(v); property != "" {
				report(property)
			}
		}
		s.to = w.At
	}
	return all
}

// matches reports whether the filter accepts an event for identity.
func (s *segment) matches(identity string) bool {
	kind, key, _ := strings.Cut(identity, "/")
	return (s.kind == "" || s.kind == kind) && (s.prefix == "" || strings.HasPrefix(key, s.prefix))
}

// matchesNonIdentity reports whether the filter accepts an event of the given type that has no
// identity. A stream filtered by kind also receives changes to the kind's settings.
func (s *segment) matchesNonIdentity(what string) bool {
	return s.prefix == "" && (s.kind == "" || what == replay.KindChanged)
}

func sameEvent(a, b *history.Watch) bool {
	return a.Index == b.Index && a.Position == b.Position && a.Type == b.Type &&
		a.Identity == b.Identity && a.Lock == b.Lock && a.Member == b.Member &&
		a.Incarnation == b.Incarnation && a.Epoch == b.Epoch && a.Session == b.Session && a.Request == b.Request
}

// mayReportHealth reports whether v may stem from a change of health. One entry can change that for
// several kinds, which the events do not name. The comparison with the log checks their number.
func mayReportHealth(v *history.Watch) bool {
	states := []string{replay.MemberLive, replay.MemberDraining, replay.MemberSuperseded, replay.MemberBlocked}
	return v.Request == "" && slices.Contains(states, v.Type)
}

// add appends an event to the segment, and returns the property that it violates, or "".
func (s *segment) add(v *history.Watch) (property string) {
	defer func() { s.events = append(s.events, v) }()
	if (v.Identity != "" && !s.matches(v.Identity)) || (v.Identity == "" && !s.matchesNonIdentity(v.Type)) {
		return notFiltered
	}
	for _, before := range slices.Backward(s.events) {
		if before.Index < v.Index {
			break
		}
		if sameEvent(before, v) && !mayReportHealth(v) {
			return notUnique
		}
	}
	switch {
	case v.Index <= s.since:
		return notResumable
	case v.Index <= s.complete:
		return notBookmarkable
	}
	if n := len(s.events); n > 0 {
		if last := s.events[n-1]; cmp.Or(cmp.Compare(v.Index, last.Index), cmp.Compare(v.Position, last.Position)) < 0 {
			return notOrdered
		}
		// Events are ordered, so all earlier indexes are complete.
		s.complete = max(s.complete, min(s.events[n-1].Index, v.Index-1))
	}
	return ""
}

// moved is the event type that replaces placed if the caller chose the owner.
const moved = "moved"

// eventKey returns the content of an event, without its position within its index.
func eventKey(w *history.Watch) string {
	what := w.Type
	if what == moved {
		what = replay.Placed
	}
	return fmt.Sprintf("%d %s %s %s %s %d %d %d", w.Index, what, w.Identity, w.Lock, w.Member, w.Incarnation, w.Epoch, w.Session)
}

// compareWithLog compares the complete part of the segment with the committed log.
func (s *segment) compareWithLog(t *replay.Timeline, f *findings) {
	name := fmt.Sprintf("stream %d", s.stream)
	if s.since+1 < t.First || s.complete > t.Last {
		f.unknown("%s covers indexes %d to %d, but the copied log covers only %d to %d", name, s.since+1, s.complete, t.First, t.Last)
		return
	}
	if s.reset {
		s.compareSnapshotWithLog(name, t, f)
	}
	counts := map[string]int{} // by eventKey
	var events []*history.Watch
	for _, e := range s.events {
		if e.Index <= s.complete {
			counts[eventKey(e)]++
			events = append(events, e)
		}
	}
	first, _ := slices.BinarySearchFunc(t.Events, s.since+1, func(e replay.Event, index uint64) int { return cmp.Compare(e.Index, index) })
	for _, e := range t.Events[first:] {
		if e.Index > s.complete {
			break
		}
		if e.Identity != "" && !s.matches(e.Identity) {
			continue
		}
		matchesKind := s.prefix == "" && (s.kind == "" || s.kind == e.Kind)
		if e.Identity == "" && !matchesKind {
			continue
		}
		want := &history.Watch{
			Index:       e.Index,
			Type:        e.Type,
			Identity:    e.Identity,
			Lock:        e.Lock,
			Member:      e.Member,
			Incarnation: e.Incarnation,
			Epoch:       e.Epoch,
			Session:     e.Session,
		}
		if counts[eventKey(want)] == 0 {
			f.violation(name, s.from, s.to, nil, "%s: the log has %s, but the stream does not", notReliable, describeEvent(want))
			return
		}
		counts[eventKey(want)]--
	}
	for _, e := range events {
		if counts[eventKey(e)] <= 0 {
			continue
		}
		// A placement that settles as it is placed may be sent as both placed and settled.
		settledAtOnce := e.Type == replay.Settled &&
			t.At(e.Identity, e.Index).From == e.Index && t.At(e.Identity, e.Index-1).Epoch != e.Epoch
		if !settledAtOnce {
			f.violation(name, s.from, s.to, nil, "%s: the stream has %s, but the log does not", notReliable, describeEvent(e))
			return
		}
	}
}

// compareSnapshotWithLog compares the segment's snapshot with the log's state at that index.
func (s *segment) compareSnapshotWithLog(name string, t *replay.Timeline, f *findings) {
	seen := map[string]bool{}
	for _, e := range s.entries {
		v := t.At(e.Identity, s.since)
		seen[e.Identity] = true
		if v.Phase != placement.Settled || v.Epoch != e.Epoch {
			f.violation(name, s.from, s.to, nil,
				"%s: the snapshot at index %d has %s, but the log has %v under epoch %d",
				notReliable, s.since, describeEvent(e), v.Phase, v.Epoch)
			return
		}
	}
	for _, id := range slices.Sorted(maps.Keys(t.Identities)) {
		if s.matches(id) && !seen[id] && t.At(id, s.since).Phase == placement.Settled {
			f.violation(name, s.from, s.to, nil, "%s: the snapshot at index %d lacks %s", notReliable, s.since, id)
			return
		}
	}
}

// compareSegments compares segments with the same filter, over the indexes for which both are
// complete.
func compareSegments(all []*segment, f *findings) {
	for i, a := range all {
		for _, b := range all[i+1:] {
			if a.kind != b.kind || a.prefix != b.prefix {
				continue
			}
			since, upTo := max(a.since, b.since), min(a.complete, b.complete)
			if upTo <= since {
				continue
			}
			x, y := a.between(since, upTo), b.between(since, upTo)
			for n := range max(len(x), len(y)) {
				if n < len(x) && n < len(y) && sameEvent(x[n], y[n]) {
					continue
				}
				found := f.violation(fmt.Sprintf("stream %d", b.stream), min(a.from, b.from), max(a.to, b.to), nil,
					"%s: between indexes %d and %d, stream %d has %s where stream %d has %s",
					notReliable, since, upTo, a.stream, describeEventAt(x, n), b.stream, describeEventAt(y, n))
				found.Others = []string{fmt.Sprintf("stream %d", a.stream)}
				break
			}
		}
	}
}

// between returns the events with an index in (since, upTo].
func (s *segment) between(since, upTo uint64) []*history.Watch {
	var list []*history.Watch
	for _, e := range s.events {
		if e.Index > since && e.Index <= upTo {
			list = append(list, e)
		}
	}
	return list
}

func describeEventAt(list []*history.Watch, n int) string {
	if n >= len(list) {
		return "nothing"
	}
	return describeEvent(list[n])
}

// describeEvent formats an event for a message. Package report uses the same format to find the
// events that a violation mentions.
func describeEvent(w *history.Watch) string {
	return fmt.Sprintf("%s %s, epoch %d, at index %d", w.Type, cmp.Or(w.Identity, w.Lock, w.Member), w.Epoch, w.Index)
}
