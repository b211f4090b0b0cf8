package check

import (
	"strconv"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkUpdates verifies that no acknowledged update of a counter is lost: its accepted writes must
// count up from 1. A lower value has overwritten updates that its writer never read.
func checkUpdates(h *history.History, _ *Options, f *findings) {
	type update struct {
		at    int64
		value uint64
		write history.Write
	}
	last := map[string]update{}
	for _, w := range h.Writes {
		name := w.V.Resource
		if !history.IsCounter(name) || !w.V.Accepted {
			continue
		}
		f.checked++
		value, err := strconv.ParseUint(w.V.Value, 10, 64)
		switch before := last[name]; {
		case err != nil || value == 0:
			f.unknown("%s wrote %.40q to %s, which is not a count", w.V.Writer, w.V.Value, name)
		case value <= before.value:
			f.violation(name, before.at, w.At, nil, "lost update: %s (epoch %d) wrote %d over the %d that %s (epoch %d) had written",
				w.V.Writer, w.V.Token, value, before.value, before.write.Writer, before.write.Token)
		case value > before.value+1:
			f.violation(name, before.at, w.At, nil,
				"%s (epoch %d) wrote %d, but the counter was at %d", w.V.Writer, w.V.Token, value, before.value)
		}
		last[name] = update{w.At, value, w.V}
	}
	checkCountsInResponses(h, f)
}

// checkCountsInResponses verifies that each count is stored before its response, and has only one.
func checkCountsInResponses(h *history.History, f *findings) {
	type count struct {
		counter, value string
		epoch          uint64
	}
	storedAt := map[count]int64{}
	for _, w := range h.Writes {
		if w.V.Accepted && history.IsCounter(w.V.Resource) {
			storedAt[count{w.V.Resource, w.V.Value, w.V.Token}] = w.At
		}
	}
	for _, x := range h.Holds {
		value, isResponse := strings.CutPrefix(x.V.Why, history.RespondedWith)
		if !isResponse {
			continue
		}
		c := count{x.V.Identity, value, x.V.Epoch}
		if at, isStored := storedAt[c]; !isStored || at > x.At {
			f.violation(c.counter, x.V.From, x.At, nil,
				"%s (epoch %d) responded with %.40q before it was stored, or twice", x.V.Member, c.epoch, value)
		}
		delete(storedAt, c)
	}
}

// checkPassivation verifies that members passivate counters, but never an always-on one.
func checkPassivation(h *history.History, _ *Options, f *findings) {
	for _, x := range h.Holds {
		if x.V.Why != history.Passivated {
			continue
		}
		f.checked++
		if strings.HasPrefix(x.V.Identity, history.AlwaysOnKind+"/") {
			f.violation(x.V.Identity, x.V.From, x.At, nil, "%s passivated the always-on identity under epoch %d", x.V.Member, x.V.Epoch)
		}
	}
}
