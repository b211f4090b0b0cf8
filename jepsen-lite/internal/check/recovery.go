package check

import (
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// checkRecoveries verifies that berth's reaction to a failure does not outlast it: each identity of
// a [history.Recovery] must be served in time. An accepted write shows that it is.
func checkRecoveries(h *history.History, _ *Options, f *findings) {
	for _, r := range h.Recoveries {
		served := map[string]int64{} // the first time since r
		for _, w := range h.Writes {
			if _, ok := served[w.V.Resource]; !ok && w.V.Accepted && w.At >= r.At {
				served[w.V.Resource] = w.At
			}
		}
		limit := int64(history.RecoveryLimit) + r.V.Loading
		for _, id := range r.V.Identities {
			f.checked++
			switch at, ok := served[id]; {
			case ok && at-r.At <= limit:
			case ok:
				f.timingViolation(h, id, r.At, at,
					"it was served only %s after %s; the limit is %s%s",
					formatTime(at-r.At), r.V.After, formatTime(limit), describeBlock(h, id, r.At+limit))
			case h.Last-r.At >= limit:
				f.timingViolation(h, id, r.At, h.Last,
					"it was not served in the %s after %s; the limit is %s%s",
					formatTime(h.Last-r.At), r.V.After, formatTime(limit), describeBlock(h, id, r.At+limit))
			default:
				f.unknown("the run ended only %s after %s, before %s was served", formatTime(h.Last-r.At), r.V.After, id)
			}
		}
	}
}

// describeBlock returns a clause about the block of an identity, if the watchers had last seen it
// blocked at the given time. Otherwise it returns "".
func describeBlock(h *history.History, id string, at int64) string {
	var last *history.Watch
	for i := range h.Watches {
		w := &h.Watches[i]
		blocks := w.V.Type == replay.BlockAdded || w.V.Type == replay.BlockRemoved
		if blocks && w.At <= at && w.V.Identity == id && (last == nil || w.V.Index >= last.Index) {
			last = &w.V
		}
	}
	if last == nil || last.Type == replay.BlockRemoved {
		return ""
	}
	return "; it was still blocked then, although it is not at fault"
}
