package check

import (
	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/replay"
)

// checkDraining verifies, from watch streams, that a member gets no placement between the log index
// at which it starts draining and the one at which it stops. The two indexes themselves are exempt,
// because the order within an index is unknown.
func checkDraining(h *history.History, _ *Options, f *findings) {
	for _, list := range groupByStream(h) {
		for _, s := range splitSegments(list, &findings{}) { // checkWatch reports ordering violations
			for i, e := range s.events {
				if e.Type == replay.MemberDraining {
					f.checked++
					s.checkDrain(e, s.events[i+1:], f)
				}
			}
		}
	}
}

// checkDrain checks the events in rest, which follow the start of a drain.
func (s *segment) checkDrain(began *history.Watch, rest []*history.Watch, f *findings) {
	var given *history.Watch
	for _, e := range rest {
		if given != nil && e.Index > given.Index {
			break
		}
		switch {
		case e.Incarnation != began.Incarnation:
		case e.Type == replay.MemberLive: // possibly at the index at which the drain began
			return
		case e.Index == began.Index:
		case given == nil && (e.Type == replay.Placed || e.Type == moved):
			given = e
		}
	}
	if given != nil {
		f.violation(began.Member, s.from, s.to, nil, "stream %d: %s has been draining since index %d, but the stream has %s", s.stream, began.Member, began.Index, describeEvent(given))
	}
}
