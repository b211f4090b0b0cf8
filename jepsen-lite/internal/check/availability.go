package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// These are how long before a lost lease, and before an election, its cause can lie.
const (
	leaseWindow    = int64(10 * time.Second)
	electionWindow = int64(3 * time.Second)
)

// availablePeriod returns the period in which a majority of the servers could work together, and
// every member could reach one of them. ok is false if the run does not ensure that.
func availablePeriod(h *history.History) (from, to int64, ok bool) {
	from, ok = phaseStart(h, history.PhaseSteady)
	to, ended := phaseStart(h, history.PhaseTeardown)
	if !ended {
		to = h.Last
	}
	return from, to, ok && slices.Contains(h.Run.Workload, WorkAvailability)
}

// checkLeases verifies that no member loses its lease while the cluster must be available. Each
// member owns a pinned identity, so a lost lease ends at least one hold.
func checkLeases(h *history.History, _ *Options, f *findings) {
	from, to, ok := availablePeriod(h)
	if !ok {
		return
	}
	lost := map[string]bool{} // by incarnation
	for _, hold := range h.Holds {
		if hold.V.Identity == "" || hold.At < from || hold.At > to {
			continue
		}
		f.checked++
		if hold.V.Why != history.Lost {
			continue
		}
		member := hold.V.Member
		if key := epochKey(member, hold.V.Incarnation); !lost[key] {
			lost[key] = true
			f.timingViolation(h, member, max(0, hold.At-leaseWindow), hold.At,
				"%s lost its lease %s, although it could reach a working majority", member, describeMoment(h, hold.At))
		}
	}
}

// checkElections verifies that no fault costs more than its [history.Fault.Elections]. Each term is
// an election, even if its vote was split.
func checkElections(h *history.History, _ *Options, f *findings) {
	from, to, ok := availablePeriod(h)
	if !ok {
		return
	}
	var term uint64
	elections := map[uint64]uint64{} // by fault
	for _, s := range h.Servers {
		previous := term
		term = max(term, s.V.Term)
		if s.At < from || s.At > to || previous == 0 {
			continue
		}
		f.checked++
		fault := latestFault(h, s.At)
		if term == previous || fault == nil || fault.V.Elections == nil {
			continue
		}
		elections[fault.V.Fault] += term - previous
		if n, limit := elections[fault.V.Fault], *fault.V.Elections; n > limit {
			f.timingViolation(h, s.V.Name, max(0, s.At-electionWindow), s.At,
				"term %d began %s; that fault may cost %d elections, but cost %d", term, describeMoment(h, s.At), limit, n)
		}
	}
}

// latestFault returns the start event of the last fault that had begun at the given time, or nil.
func latestFault(h *history.History, at int64) (latest *history.Timed[history.Fault]) {
	for i := range h.Faults {
		if x := &h.Faults[i]; !x.V.Ends && x.At-x.V.Took <= at {
			latest = x
		}
	}
	return latest
}

// describeMoment describes a time relative to the latest fault.
func describeMoment(h *history.History, at int64) string {
	x := latestFault(h, at)
	if x == nil {
		return "before the first fault"
	}
	return fmt.Sprintf("%s after the start of %s %v", formatTime(at-x.At+x.V.Took), x.V.Kind, x.V.Targets)
}
