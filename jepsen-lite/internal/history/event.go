package history

import (
	"errors"
	"fmt"
)

// Format is the version of the file format for tests of a cluster. This package also reads all
// earlier versions, including [AppFormat].
const Format = 13

// Event is one line of a history. Exactly one field besides At is set.
type Event struct {
	// At is the time of the event, in nanoseconds since the start of the run.
	At int64 `json:"at"`

	Run      *Run      `json:"run,omitempty"`      // the header, and the history's first event
	Invoke   *Call     `json:"invoke,omitempty"`   // an operation starts
	OK       *Answer   `json:"ok,omitempty"`       // it succeeded
	Fail     *Answer   `json:"fail,omitempty"`     // it had no effect
	Unknown  *Answer   `json:"unknown,omitempty"`  // it may have had an effect
	Hold     *Hold     `json:"hold,omitempty"`     // an interval of ownership
	Write    *Write    `json:"write,omitempty"`    // a write to the fenced resource
	Watch    *Watch    `json:"watch,omitempty"`    // a message of a watch stream
	Server   *Server   `json:"server,omitempty"`   // a server's status
	Digest   *Digest   `json:"digest,omitempty"`   // a server's state digest
	Fault    *Fault    `json:"fault,omitempty"`    // a fault starts or ends
	Process  *Process  `json:"process,omitempty"`  // a process changes state
	Phase    *Phase    `json:"phase,omitempty"`    // the run enters a phase
	Restored *Restored `json:"restored,omitempty"` // since format 2
	Usage    *Usage    `json:"usage,omitempty"`    // since format 4
	Reply    *Reply    `json:"reply,omitempty"`    // since format 9
	Recovery *Recovery `json:"recovery,omitempty"` // since format 9
	Lag      *Lag      `json:"lag,omitempty"`      // since format 10
	Leaks    *Leaks    `json:"leaks,omitempty"`    // what the run left behind
	End      *End      `json:"end,omitempty"`      // the last event of a completed run

	Request    *Request    `json:"request,omitempty"`    // since format 12
	Step       *Step       `json:"step,omitempty"`       // since format 12
	Experiment *Experiment `json:"experiment,omitempty"` // since format 12
}

// body is the payload of an event.
type body interface{ validate() error }

// body returns the event's payload and the number of payload fields that are set.
func (e *Event) body() (b body, n int) {
	take := func(present bool, x body) {
		if present {
			b = x
			n++
		}
	}
	take(e.Run != nil, e.Run)
	take(e.Invoke != nil, e.Invoke)
	take(e.OK != nil, e.OK)
	take(e.Fail != nil, e.Fail)
	take(e.Unknown != nil, e.Unknown)
	take(e.Hold != nil, e.Hold)
	take(e.Write != nil, e.Write)
	take(e.Watch != nil, e.Watch)
	take(e.Server != nil, e.Server)
	take(e.Digest != nil, e.Digest)
	take(e.Fault != nil, e.Fault)
	take(e.Process != nil, e.Process)
	take(e.Phase != nil, e.Phase)
	take(e.Restored != nil, e.Restored)
	take(e.Usage != nil, e.Usage)
	take(e.Reply != nil, e.Reply)
	take(e.Recovery != nil, e.Recovery)
	take(e.Lag != nil, e.Lag)
	take(e.Leaks != nil, e.Leaks)
	take(e.End != nil, e.End)
	take(e.Request != nil, e.Request)
	take(e.Step != nil, e.Step)
	take(e.Experiment != nil, e.Experiment)
	return b, n
}

// Validate returns an error for the first rule that the event violates.
func (e *Event) Validate() error {
	b, n := e.body()
	switch {
	case n != 1:
		return fmt.Errorf("event has %d payload fields: must have exactly one", n)
	case e.At < 0:
		return errors.New("timestamp is before the start of the run")
	}
	return b.validate()
}

// textBytesMax and listMax limit the length of a string and of a list in an event.
const textBytesMax, listMax = 4096, 1024

// checkLengths returns an error for the first string that is too long. The arguments are pairs of
// field name and value.
func checkLengths(pairs ...string) error {
	for i := 0; i < len(pairs); i += 2 {
		if n := len(pairs[i+1]); n > textBytesMax {
			return fmt.Errorf("%s has %d bytes: must have at most %d", pairs[i], n, textBytesMax)
		}
	}
	return nil
}

// checkList returns an error if the list, or a string in it, is too long.
func checkList(what string, l []string) error {
	if len(l) > listMax {
		return fmt.Errorf("%s has %d entries: must have at most %d", what, len(l), listMax)
	}
	for _, s := range l {
		if err := checkLengths(what, s); err != nil {
			return err
		}
	}
	return nil
}

// checkRequired returns an error if s is empty or too long.
func checkRequired(what, s string) error {
	if s == "" {
		return fmt.Errorf("%s is missing", what)
	}
	return checkLengths(what, s)
}
