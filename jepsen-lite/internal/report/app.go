package report

import (
	"fmt"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// appView is the data for the page of berth fault app. It has no timeline, because each experiment
// is a short script on its own keys.
type appView struct {
	view
	Summary *appcheck.Summary
}

func newAppPage(h *history.History, r *check.Results) *appView {
	p := &appView{Summary: appcheck.Summarize(h)}
	p.Command = h.Run.Command
	p.Sentence = p.Summary.Why
	p.addFacts(h, r)
	switch p.Summary.Verdict {
	case appcheck.Passed:
		p.Verdict, p.Class = "No write was lost", "good"
		p.Sentence = fmt.Sprintf("%s in %s.", plural(r.Ops, "request"), plural(r.Faults.Injected, "experiment"))
	case appcheck.Failed:
		p.Verdict, p.Class = "The service lost a write", "bad"
		if p.Summary.Violation.Duplicate {
			p.Verdict = "The service applied a write twice"
		}
	default:
		p.Verdict, p.Class = "Inconclusive", "unknown"
	}
	return p
}

// ClassOf returns the CSS class for the verdict of an experiment.
func (*appView) ClassOf(verdict string) check.Valid {
	switch verdict {
	case appcheck.Passed:
		return check.True
	case appcheck.Failed:
		return check.False
	case appcheck.Inconclusive:
		return check.Unknown
	}
	return check.Idle
}
