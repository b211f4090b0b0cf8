package check

import (
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// appCheckers returns the checkers for a run of berth fault app. A checker of the cluster is among
// them only if the caller has named it, and then reports that it has nothing to check.
func appCheckers(named []string) (list []checker) {
	for _, c := range checkers {
		switch {
		case c.name == "faults":
			list = append(list, checker{c.name, "", checkExperiments})
		case c.name == "updates":
			list = append(list, checker{c.name, "", checkAppWrites})
		case c.name == runChecker || slices.Contains(named, c.name):
			list = append(list, c)
		}
	}
	return list
}

// countApp counts the requests as operations, and the experiments as faults.
func (r *Results) countApp(h *history.History) {
	r.Ops = len(h.Requests)
	for _, x := range h.Requests {
		if x.V.Observed || x.V.Acknowledged() {
			r.OK++
		}
	}
	r.Unknown = r.Ops - r.OK
	r.Faults = FaultCount{Scenario: len(h.Run.Faults)}
	for _, e := range appcheck.Summarize(h).Experiments {
		if e.Verdict == appcheck.Passed || e.Verdict == appcheck.Failed {
			r.Faults.Injected++
		} else {
			r.Faults.Missing = append(r.Faults.Missing, e.Name)
		}
	}
}

// checkExperiments verifies that each experiment has put writes at risk.
func checkExperiments(h *history.History, _ *Options, f *findings) {
	for _, e := range appcheck.Summarize(h).Experiments {
		f.checked++
		switch e.Verdict {
		case appcheck.Inconclusive:
			f.unknown("%s: %s", e.Name, e.Detail)
		case appcheck.NotRun:
			f.unknown("the run ended before %s", e.Name)
		}
	}
}

// checkAppWrites verifies that the service's reads show its acknowledged writes.
func checkAppWrites(h *history.History, _ *Options, f *findings) {
	for _, x := range h.Requests {
		if x.V.Observed && x.V.Experiment != appcheck.Control {
			f.checked++
		}
	}
	if v := appcheck.Summarize(h).Violation; v != nil {
		f.violation(v.Key, v.Story[0].At, v.Story[len(v.Story)-1].At, nil, "%s: %s", v.Experiment, v.Why)
	}
}
