package check

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/risk"
)

// FaultCount compares the faults that a run injected with those of its scenario.
type FaultCount struct {
	// Injected counts the injections that succeeded, including repetitions.
	Injected int `json:"injected"`
	// Scenario is the number of different faults in the scenario, and Missing names those that were
	// never injected, or that had to put a guarantee at risk and never did.
	// Both are empty for the simulator and for histories before format 11.
	Scenario int      `json:"scenario,omitempty"`
	Missing  []string `json:"missing,omitempty"`
}

// String returns a text such as "2 of 7 faults".
func (c FaultCount) String() string {
	if c.Scenario == 0 {
		return english.Plural(c.Injected, "fault", "")
	}
	return fmt.Sprintf("%d of %s", c.Scenario-len(c.Missing), english.Plural(c.Scenario, "fault", ""))
}

// namedFaultsFormat is the first format with [history.Fault.Name].
const namedFaultsFormat = 11

func countFaults(h *history.History) FaultCount {
	injected := map[uint64]string{} // names by number
	for i := range h.Faults {
		if x := &h.Faults[i].V; x.Undone {
			delete(injected, x.Fault)
		} else {
			injected[x.Fault] = x.Name
		}
	}
	c := FaultCount{Injected: len(injected)}
	if h.Run.Format < namedFaultsFormat || h.Run.Tier == 1 {
		return c
	}
	menu := slices.Compact(slices.Sorted(slices.Values(h.Run.Faults)))
	for _, e := range missedRisks(h) {
		delete(injected, e.Fault.Fault)
	}
	names := slices.Collect(maps.Values(injected))
	c.Scenario = len(menu)
	for _, name := range menu {
		if !slices.Contains(names, name) {
			c.Missing = append(c.Missing, name)
		}
	}
	return c
}

// missedRisks returns the injections that do not count, because they put no guarantee at risk.
func missedRisks(h *history.History) []risk.Exposure {
	if !slices.Contains(h.Run.Workload, risk.Workload) {
		return nil
	}
	return slices.DeleteFunc(risk.Measure(h), func(e risk.Exposure) bool { return e.Reached() })
}

// explainMissedRisks reports the missing faults that were injected, but put no guarantee at risk. A slow
// machine can be the cause.
func explainMissedRisks(h *history.History, missing []string, f *findings) {
	var finding string
	for _, e := range missedRisks(h) {
		if !slices.Contains(missing, e.Fault.Name) {
			continue
		}
		finding = e.Fault.Name + " never put its guarantee at risk"
		if f.excuse(h, e.From, e.To, finding) {
			return
		}
	}
	if finding != "" {
		f.unknown("%s", finding)
	}
}

// failedInjectionsMax is how many failed injections of one kind are tolerated if none of that kind
// succeeded. One failure can happen while other faults are in progress.
const failedInjectionsMax = 1

// checkFaults verifies that a run with a fault menu had faults, and that each attempted kind
// succeeded at least once. Otherwise the run proves nothing, or an operation such as replacing a
// server is broken. With [WorkEveryFault], it requires each fault of the menu.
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
	if c := countFaults(h); len(c.Missing) > 0 && slices.Contains(h.Run.Workload, WorkEveryFault) {
		explainMissedRisks(h, c.Missing, f)
		f.unknown("the run injected only %v, without: %s", c, strings.Join(c.Missing, ", "))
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
