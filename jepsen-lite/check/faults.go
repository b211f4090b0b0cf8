package check

import (
	"maps"
	"math"
	"slices"

	"github.com/berth/berth/jepsen-lite/history"
)

// undoneMost is how many faults of a kind may come to nothing when none comes about: that can happen to one while much else is wrong.
const undoneMost = 1

// checkFaults looks whether a run that is about faults had any, and whether some of each kind came about. Otherwise it has shown nothing, or the cluster does not
// do what it is asked for, as when no server can be replaced.
func checkFaults(h *history.History, _ *Options, f *finding) {
	if len(h.Run.Faults) == 0 {
		f.looked++ // none was to be
		return
	}
	done, undone := map[string]int{}, map[string][]string{} // the latter with why
	for i := range h.Faults {
		switch x := &h.Faults[i].V; {
		case !x.Ends:
		case x.Undone:
			undone[x.Kind] = append(undone[x.Kind], x.Detail)
		default:
			done[x.Kind]++
		}
	}
	if f.looked += len(h.Faults); f.looked == 0 {
		f.unknown("the run is about faults, and had none")
	}
	for _, kind := range slices.Sorted(maps.Keys(undone)) {
		if why := undone[kind]; done[kind] == 0 && len(why) > undoneMost {
			f.unknown("no %s came about, of %d: %s", kind, len(why), why[0])
		}
	}
}

// firstFault is the moment from which on one of the faults that count can have had an effect; math.MaxInt64 when there is none. That is before it is recorded:
// a member that is told to end has left long before its process is gone.
func firstFault(h *history.History, counts func(*history.Fault) bool) int64 {
	first := int64(math.MaxInt64)
	for i := range h.Faults {
		if x := &h.Faults[i]; counts(&x.V) {
			first = min(first, x.At-x.V.Took)
		}
	}
	return first
}
