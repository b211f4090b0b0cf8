package check

import (
	"maps"
	"slices"
	"strconv"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkAlarms verifies that every stored deadline is handled: the last accepted write of each timer
// must be that of its alarm callback. checkFence verifies that the writer was the owner.
func checkAlarms(h *history.History, _ *Options, f *findings) {
	isFinal := func(p history.Timed[history.Phase]) bool { return p.V.Name == history.PhaseFinal }
	if !slices.ContainsFunc(h.Phases, isFinal) {
		return // the run has failed before the last alarms were due, or while it waited for them
	}
	last := map[string]int{} // indexes into h.Writes
	for i, w := range h.Writes {
		if history.IsTimer(w.V.Resource) && w.V.Accepted {
			last[w.V.Resource] = i
		}
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		f.checked++
		if w := h.Writes[last[name]]; w.V.Value != strconv.Itoa(history.TimerDone) {
			f.violation(name, w.At, h.Last, nil, "lost alarm: %s (epoch %d) stored the deadline %.40q, and no callback handled it",
				w.V.Writer, w.V.Token, w.V.Value)
		}
	}
}
