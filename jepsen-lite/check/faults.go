package check

import (
	"maps"
	"math"
	"slices"

	"github.com/berth/berth/jepsen-lite/history"
)

// failedInjectionsMax is how many failed injections of one kind are tolerated if none of that kind
// succeeded. One failure can happen while other faults are in progress.
const failedInjectionsMax = 1

// checkFaults verifies that a run with a fault menu had faults, and that each attempted kind
// succeeded at least once. Otherwise the run proves nothing, or an operation such as replacing a
// server is broken.
func checkFaults(h *history.History, _ *Options, f *findings) {
	if len(h.Run.Faults) == 0 {
		f.checked++ // no faults were planned
		return
	}
	done, undone := map[string]int{}, map[string][]string{} // by kind; undone holds the reasons
	for i := range h.Faults {
		switch x := &h.Faults[i].V; {
		case !x.Ends:
		case x.Undone:
			undone[x.Kind] = append(undone[x.Kind], x.Detail)
		default:
			done[x.Kind]++
		}
	}
	f.checked += len(h.Faults)
	if f.checked == 0 {
		f.unknown("the scenario has faults, but none was injected")
	}
	for _, kind := range slices.Sorted(maps.Keys(undone)) {
		if why := undone[kind]; done[kind] == 0 && len(why) > failedInjectionsMax {
			f.unknown("no %s fault succeeded in %d attempts: %s", kind, len(why), why[0])
		}
	}
}

// firstFault returns the earliest time at which a fault that satisfies counts can have had an
// effect, or math.MaxInt64 if there is none. That time precedes the fault's event: for example, a
// member that is shutting down leaves the cluster well before its process exits.
func firstFault(h *history.History, counts func(*history.Fault) bool) int64 {
	first := int64(math.MaxInt64)
	for i := range h.Faults {
		if x := &h.Faults[i]; counts(&x.V) {
			first = min(first, x.At-x.V.Took)
		}
	}
	return first
}
