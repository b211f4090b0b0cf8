// Package appcheck judges the history of berth fault app, and explains a violation. The terminal,
// the HTML report and berth check all take their verdict from [Summarize].
//
// A read must show every write that was acknowledged or read before the read began. A set must not
// show a write twice, and a counter must not exceed the writes that were sent. These rules use only the
// order of requests, so a slow machine cannot cause a violation.
package appcheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	// Workload marks a run of berth fault app.
	Workload = "app"
	// Control is the experiment without faults. If it fails, the requests do not mean what the user
	// has declared, which is no violation.
	Control = "control"
)

// The verdicts. They appear in the JSON output, so their text must not change.
const (
	Passed       = "passed"
	Failed       = "failed"
	Inconclusive = "inconclusive"
	NotRun       = "not run" // only for an experiment
)

// Summary is the outcome of a run.
type Summary struct {
	Verdict string `json:"verdict"`
	// Why explains the verdict. It is empty if the run passed.
	Why string `json:"why,omitempty"`
	// NotTested has the risks that the experiments could not create, each with what to change.
	NotTested   []string   `json:"notTested,omitempty"`
	Experiments []Outcome  `json:"experiments"`
	Violation   *Violation `json:"violation,omitempty"`
}

// Outcome is the outcome of an experiment.
type Outcome struct {
	Name    string `json:"name"`
	Verdict string `json:"verdict"`
	// Detail describes what the experiment put at risk, or why it did not pass.
	Detail string `json:"detail,omitempty"`
}

// notTested precedes each risk that an experiment could not create. These are part of
// [history.Experiment.Risk], because earlier releases reject a history with another field.
const notTested = "; not tested: "

// riskBytesMax keeps a risk, and a last line about the omitted ones, within the limit of a history.
const riskBytesMax = 3900

// JoinRisk returns the text for [history.Experiment.Risk], and the untested risks that did not fit into it.
func JoinRisk(risk string, untested []string) (text string, omitted []string) {
	for i, what := range untested {
		if len(risk)+len(notTested)+len(what) > riskBytesMax {
			return fmt.Sprintf("%s%s%d more, which the log of the run names", risk, notTested, len(untested)-i), untested[i:]
		}
		risk += notTested + what
	}
	return risk, nil
}

// Applies reports whether h is a history of berth fault app.
func Applies(h *history.History) bool {
	return h.Run.Format >= history.AppFormat && slices.Contains(h.Run.Workload, Workload)
}

// Summarize judges a run.
func Summarize(h *history.History) *Summary {
	s := &Summary{Verdict: Inconclusive, Violation: firstViolation(h)}
	for _, name := range h.Run.Faults {
		s.addOutcome(h, name)
	}
	open := slices.IndexFunc(s.Experiments, func(o Outcome) bool { return o.Verdict != Passed })
	switch {
	case s.Violation != nil:
		s.Verdict, s.Why = Failed, s.Violation.Why
	case h.End == nil:
		s.Why = "the run was interrupted"
	case h.End.V.Error != "":
		s.Why = h.End.V.Error
	case open >= 0:
		s.Why = s.Experiments[open].Name + ": " + s.Experiments[open].Detail
	default:
		s.Verdict = Passed
	}
	return s
}

func (s *Summary) addOutcome(h *history.History, name string) {
	var end history.Experiment
	for _, e := range h.Experiments {
		if e.V.Name == name {
			end = e.V
		}
	}
	o := Outcome{Name: name, Verdict: NotRun}
	switch {
	case s.Violation != nil && s.Violation.Experiment == name:
		o.Verdict, o.Detail = Failed, s.Violation.Why
		s.Violation.Again = end.Command
	case end.Missed != "":
		o.Verdict, o.Detail = Inconclusive, end.Missed
	case end.Risk != "":
		o.Verdict, o.Detail = Passed, end.Risk
		for _, what := range strings.Split(end.Risk, notTested)[1:] {
			if !slices.Contains(s.NotTested, what) {
				s.NotTested = append(s.NotTested, what)
			}
		}
	}
	s.Experiments = append(s.Experiments, o)
}

// firstViolation returns the violation of the oldest key that has one, or nil.
func firstViolation(h *history.History) *Violation {
	var keys []string
	requests := map[string][]Request{}
	for _, r := range h.Requests {
		if r.V.Experiment == Control {
			continue
		}
		if requests[r.V.Key] == nil {
			keys = append(keys, r.V.Key)
		}
		requests[r.V.Key] = append(requests[r.V.Key], r)
	}
	for _, key := range keys {
		// An interrupted history may lack writes that were in flight.
		if f := Check(requests[key], h.End != nil); f != nil {
			return explain(f, requests[key], h.Steps)
		}
	}
	return nil
}
