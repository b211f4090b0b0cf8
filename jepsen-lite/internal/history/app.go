package history

import (
	"cmp"
	"fmt"
)

// AppFormat is the version of the histories of berth fault app. It adds the events in this file, and
// those histories need nothing newer.
const AppFormat = 12

// Request is an HTTP request to the user's service. It ends with its event.
type Request struct {
	Experiment string `json:"experiment"`
	Key        string `json:"key"`
	// Via is the instance that received the request.
	Via   string `json:"via"`
	Begin int64  `json:"begin"`
	// Write numbers the writes to a key, starting at 1. It is zero for a read. Value is the word that
	// the write adds to a set.
	Write int    `json:"write,omitempty"`
	Value string `json:"value,omitempty"`
	// Status is zero if there was no response. Detail explains a failure.
	Status int    `json:"status,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Observed reports that the response shows the key's state: the Count of a counter, or else the
	// numbers of the writes that were Seen in a set. A write that was applied twice is there twice.
	Observed bool   `json:"observed,omitempty"`
	Count    *int64 `json:"count,omitempty"`
	Seen     []int  `json:"seen,omitempty"`
}

// Acknowledged reports whether r is a write that succeeded.
func (r *Request) Acknowledged() bool { return r.Write > 0 && r.Status/100 == 2 }

func (r *Request) validate() error {
	if r.Begin < 0 || r.Write < 0 || len(r.Seen) > listMax {
		return fmt.Errorf("invalid request: begin %d, write %d, %d values", r.Begin, r.Write, len(r.Seen))
	}
	return cmp.Or(
		checkRequired("experiment", r.Experiment), checkRequired("key", r.Key),
		checkLengths("via", r.Via, "value", r.Value, "detail", r.Detail))
}

// Step is something that an experiment did to a key, or to its owner.
type Step struct {
	Key  string `json:"key"`
	Text string `json:"text"`
}

func (s *Step) validate() error {
	return cmp.Or(checkRequired("key", s.Key), checkRequired("text", s.Text))
}

// Experiment is the end of an experiment on the user's service.
type Experiment struct {
	// Name is an entry of [Run.Faults].
	Name string `json:"name"`
	// Risk describes what the experiment put at risk, and what it has not tested. If it is
	// inconclusive, Missed has the reason.
	Risk   string `json:"risk,omitempty"`
	Missed string `json:"missed,omitempty"`
	// Command repeats only this experiment. It lacks the arguments that may hold secrets.
	Command string `json:"command,omitempty"`
}

func (e *Experiment) validate() error {
	return cmp.Or(checkRequired("name", e.Name), checkLengths("risk", e.Risk, "missed", e.Missed, "command", e.Command))
}
