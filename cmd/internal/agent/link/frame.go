// Package link connects an agent to the States of berth-state in its service. docs/internals/link.md
// has the protocol.
//
// A [Link] carries the calls of one State in both directions. A [Server] accepts the links of one run
// of the service, and decides which of them may serve a kind. The package knows no member, key or
// alarm: the agent passes those calls in as [Config.Handle].
package link

import (
	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/placement"
)

// Variable is the environment variable in which the service finds the server and its secret.
const Variable = "BERTH_LINK_URL"

// The calls of a State.
const (
	OpServe = "serve" // asks for the right to keep copies of a kind's rows
	OpCheck = "check" // asks whether an epoch has ended
	OpAlarm = "alarm" // sets a key's alarm
	OpSweep = "sweep" // has the owners of some keys visit them

	OpStored  = "stored"  // reports a load or a write of a key's jobs, and has no reply
	OpOutlast = "outlast" // waits until a key has begun to stop
)

// The calls of the agent.
const (
	OpDeadline = "deadline" // does what is due, and returns the next deadline
	OpVisit    = "visit"    // loads a key, and returns its deadline
	OpEnded    = "ended"    // reports that an epoch has ended
	opTable    = "table"    // connects to the database, and returns the ID of the table
	opStop     = "stop"     // cancels the call with the same number, and has no reply of its own

	OpRun     = "run"     // runs a job, and commits its result
	OpAmend   = "amend"   // changes entries in a key's header
	OpReceive = "receive" // applies a delivery of messages
)

// Hello is the first line of a link. It describes the State.
type Hello struct {
	Secret      string `json:"secret,omitempty"`
	PID         int    `json:"pid"`
	Kind        string `json:"kind"`
	Table       string `json:"table"`   // its name
	TableID     string `json:"tableId"` // empty until the State has connected, or if the table has none
	Steps       int    `json:"steps"`   // of migrate
	HasDeadline bool   `json:"hasDeadline"`
	HasThreads  bool   `json:"hasThreads"` // each call of the agent takes a thread

	HasJobs bool     `json:"hasJobs"`        // it has the option for jobs, or that for messages
	Jobs    []string `json:"jobs,omitempty"` // their names
}

// takesAlarms reports whether the State sets its keys' alarms, and handles OpDeadline.
func (h *Hello) takesAlarms() bool { return h.HasDeadline || h.HasJobs }

// Frame is each further line: a call, or without Op the reply to the other side's call N.
type Frame struct {
	N  uint64 `json:"n"`
	Op string `json:"op,omitempty"`

	Key      string          `json:"key,omitempty"`
	Identity string          `json:"identity,omitempty"`     // as in the header Berth-Identity
	Epoch    placement.Epoch `json:"epoch,string,omitempty"` // JavaScript would round a number
	At       int64           `json:"at,omitempty"`           // Unix milliseconds; zero is never
	Keys     []string        `json:"keys,omitempty"`
	TableID  string          `json:"tableId,omitempty"`

	ForRequest bool   `json:"forRequest,omitempty"` // the service's own code is calling the State
	HasEnded   bool   `json:"hasEnded,omitempty"`
	Failures   int    `json:"failures,omitempty"` // of a sweep
	Failure    string `json:"failure,omitempty"`  // one of them
	Error      string `json:"error,omitempty"`    // the call has failed

	JobsAt         int64            `json:"jobsAt,omitempty"` // like At, for the earliest job or message
	Report         *jobs.Report     `json:"report,omitempty"`
	Token          string           `json:"token,omitempty"`
	Attempt        int              `json:"attempt,omitempty"`
	Amendments     []jobs.Amendment `json:"amendments,omitempty"`
	Delivery       *jobs.Delivery   `json:"delivery,omitempty"`
	Ack            *jobs.Ack        `json:"ack,omitempty"`
	IsHandlerError bool             `json:"isHandlerError,omitempty"` // Error is that of the user's function
}
