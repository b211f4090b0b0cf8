package check

import "github.com/berth/berth/jepsen-lite/internal/history"

// checkStreams verifies that no stream outlives its activation: an activation must not reply to a
// message that was sent after a later activation of its identity had started. A reply that only
// arrives after that may have been delayed, so it is valid.
//
// Only the replies of activations that have a successor count as checked.
func checkStreams(h *history.History, _ *Options, f *findings) {
	starts := activationStarts(h)
	for _, r := range h.Replies {
		var successor *activationStart // the earliest
		for epoch, s := range starts[r.V.Identity] {
			earliest := successor == nil || s.at < successor.at || (s.at == successor.at && epoch < successor.epoch)
			if epoch > r.V.Epoch && earliest {
				successor = s
			}
		}
		if successor == nil {
			continue
		}
		f.checked++
		if r.V.Sent > successor.at {
			f.violation(r.V.Identity, successor.at, r.At, nil,
				"a %s stream outlived its activation: %s (epoch %d) replied to a message sent at %s, but %s (epoch %d) had started by %s",
				r.V.Transport, r.V.Member, r.V.Epoch, formatTime(r.V.Sent), successor.member, successor.epoch, formatTime(successor.at))
		}
	}
}

// activationStart is the time by which an activation had certainly started.
type activationStart struct {
	member string
	epoch  uint64
	at     int64
}

// activationStarts returns the starts by identity and epoch, according to holds and replies.
func activationStarts(h *history.History) map[string]map[uint64]*activationStart {
	starts := map[string]map[uint64]*activationStart{}
	observe := func(identity string, s activationStart) {
		if starts[identity] == nil {
			starts[identity] = map[uint64]*activationStart{}
		}
		if known := starts[identity][s.epoch]; known == nil || s.at < known.at {
			starts[identity][s.epoch] = &s
		}
	}
	for _, r := range h.Replies {
		observe(r.V.Identity, activationStart{r.V.Member, r.V.Epoch, r.At})
	}
	for _, x := range h.Holds {
		if starts[x.V.Identity] != nil {
			observe(x.V.Identity, activationStart{x.V.Member, x.V.Epoch, x.V.From})
		}
	}
	return starts
}
