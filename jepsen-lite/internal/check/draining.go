package check

import (
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// exclusions maps each event after which a member gets no placement to its state, and to the event
// that ends it.
var exclusions = map[string]struct{ state, end string }{
	replay.MemberDraining: {"draining", replay.MemberLive},
	replay.MemberCordoned: {"cordoned", replay.MemberUncordoned},
}

// checkDraining verifies, from watch streams, that a member gets no placement between the log index
// at which a drain or a cordon starts and the one at which it ends. The two indexes themselves are
// exempt, because the order within an index is unknown.
func checkDraining(h *history.History, _ *Options, f *findings) {
	for _, list := range groupByStream(h) {
		for _, s := range splitSegments(list, &findings{}) { // checkWatch reports ordering violations
			for i, e := range s.events {
				if _, ok := exclusions[e.Type]; ok {
					f.checked++
					s.checkDrain(e, s.events[i+1:], f)
				}
			}
		}
	}
}

// checkDrain checks the events in rest, which follow the start of a drain or a cordon.
func (s *segment) checkDrain(began *history.Watch, rest []*history.Watch, f *findings) {
	var given *history.Watch
	exclusion := exclusions[began.Type]
	for _, e := range rest {
		if given != nil && e.Index > given.Index {
			break
		}
		switch {
		case e.Incarnation != began.Incarnation:
		case e.Type == exclusion.end: // possibly at the index at which it began
			return
		case e.Index == began.Index:
		case e.Pinned && began.Type == replay.MemberCordoned: // the member has asked for it
		case given == nil && (e.Type == replay.Placed || e.Type == moved):
			given = e
		}
	}
	if given != nil {
		f.violation(began.Member, s.from, s.to, nil,
			"stream %d: %s has been %s since index %d, but the stream has %s",
			s.stream, began.Member, exclusion.state, began.Index, describeEvent(given))
	}
}
