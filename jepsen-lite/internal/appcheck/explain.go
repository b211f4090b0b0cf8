package appcheck

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Violation is a write that was lost, or counted twice.
type Violation struct {
	Experiment string `json:"experiment"`
	Key        string `json:"key"`
	Why        string `json:"why"`
	Duplicate  bool   `json:"duplicate,omitempty"`
	Story      []Line `json:"story"`
	// Cause is the usual mistake behind a violation with this fault. Manual is the section about it.
	Cause  string `json:"cause"`
	Manual string `json:"manual"`
	// Again is the command that repeats only this experiment.
	Again string `json:"again"`
}

// Line is an event on the way to a violation.
type Line struct {
	At   int64  `json:"at"` // in nanoseconds
	Kind string `json:"kind"`
	Text string `json:"text"`
}

// The kinds of lines.
const (
	kindStep     = "step"     // an action of the test
	kindEvidence = "evidence" // one of the requests that contradict each other
	kindRequest  = "request"  // another request
)

// otherRequestsMax limits the requests in a story that are no evidence.
const otherRequestsMax = 6

// Time returns the time of the line as text.
func (l Line) Time() string { return seconds(l.At) }

// String formats the line for a terminal.
func (l Line) String() string {
	sign := map[string]string{kindStep: "*", kindEvidence: "!"}[l.Kind]
	return fmt.Sprintf("%9s %1s %s", l.Time(), sign, l.Text)
}

func explain(f *Finding, requests []Request, steps []history.Timed[history.Step]) *Violation {
	v := &Violation{Experiment: f.read.V.Experiment, Key: f.read.V.Key, Why: f.Why, Duplicate: f.duplicate}
	for _, s := range steps {
		if s.V.Key == v.Key && s.At <= f.read.At {
			v.Story = append(v.Story, Line{s.At, kindStep, s.V.Text})
		}
	}
	others := 0
	for i := range slices.Backward(requests) {
		switch r := &requests[i]; {
		case r == f.read || slices.Contains(f.evidence, r):
			v.Story = append(v.Story, Line{r.At, kindEvidence, Describe(&r.V)})
		case r.At < f.read.At && others < otherRequestsMax:
			others++
			v.Story = append(v.Story, Line{r.At, kindRequest, Describe(&r.V)})
		}
	}
	slices.SortStableFunc(v.Story, func(a, b Line) int { return cmp.Compare(a.At, b.At) })
	a := adviceFor(v)
	v.Cause, v.Manual = a.cause, a.manual
	return v
}

// Describe returns a request and its response as one line.
func Describe(r *history.Request) string {
	text := "read"
	if r.Write > 0 {
		text = fmt.Sprint("write ", r.Write)
	}
	if r.Value != "" {
		text += " (" + r.Value + ")"
	}
	response := "no response"
	if r.Status != 0 {
		response = fmt.Sprint("status ", r.Status)
	}
	text += " through " + r.Via + ": " + response
	if r.Count != nil {
		text += fmt.Sprint(", count ", *r.Count)
	} else if r.Observed {
		text += fmt.Sprint(", shows the writes ", r.Seen)
	}
	if r.Detail != "" {
		text += ": " + r.Detail
	}
	return text
}
