// Package link connects an agent to the library berth-state in its service. A State is that library's
// object that stores the values of one kind. docs/internals/link.md describes the protocol.
//
// A [Link] is the connection of one State, and carries calls in both directions. A [Server] accepts the
// links of one run of the service, and decides which of them may serve a kind. This package knows nothing
// of the member, its keys or their alarms: it passes the calls that concern those to [Config.Handle].
package link

import (
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// Variable is the environment variable in which the service finds the [Server]'s address and secret.
const Variable = "BERTH_LINK_URL"

// The calls that a State makes to the agent.
const (
	OpServe = "serve" // asks for the right to keep copies of a kind's rows
	OpCheck = "check" // asks whether an epoch has ended
	OpAlarm = "alarm" // sets a key's alarm
	OpSweep = "sweep" // asks the owners of some keys to load them

	OpStored  = "stored"  // reports a key's jobs after a load or a write, and gets no reply
	OpOutlast = "outlast" // waits until a key has begun to stop
	OpRelease = "release" // stops a key whose row has lost a confirmed write
)

// The calls that the agent makes to a State.
const (
	OpDeadline = "deadline" // handles a key's alarm, and returns the key's next deadline
	OpVisit    = "visit"    // loads a key, and returns its deadline
	OpEnded    = "ended"    // reports that an epoch has ended, so that the State drops its copy
	opTable    = "table"    // connects to the database, and returns the ID of the table
	opHistory  = "history"  // looks whether the database has lost commits
	opHealth   = "health"   // asks whether the latest statement has failed
	opProbe    = "probe"    // runs a write that matches no row
	opStop     = "stop"     // cancels the call with the same number, and has no reply of its own

	OpScan      = "scan"      // reads a page of the table, and returns the keys that need an alarm
	OpHeaders   = "headers"   // reads the headers of a page or of one row, for the command berth job
	OpReadMark  = "readMark"  // reads the row that records which cluster has the kind's alarms
	OpWriteMark = "writeMark" // writes that row, unless its version has changed

	OpRun     = "run"     // runs a job, and commits its result
	OpAmend   = "amend"   // changes a key's stored jobs and messages, as after a failed attempt
	OpReceive = "receive" // applies a delivery of messages
)

// Hello is the first line that a State sends on its link. It describes that State.
type Hello struct {
	Secret      string `json:"secret,omitempty"`
	PID         int    `json:"pid"`
	Kind        string `json:"kind"`
	Table       string `json:"table"`   // the name of the table in the database
	TableID     string `json:"tableId"` // empty before the State has connected, or if the table has no ID
	Steps       int    `json:"steps"`   // the number of steps in the option migrate
	HasDeadline bool   `json:"hasDeadline"`
	HasThreads  bool   `json:"hasThreads"` // each call of the agent occupies a thread of the service
	// WatchesDatabase indicates that the State has the calls that check its database.
	WatchesDatabase bool `json:"watchesDatabase,omitempty"`

	StepNames []string `json:"stepNames,omitempty"` // of the steps' functions

	HasJobs bool     `json:"hasJobs"`        // the State was opened with the option jobs or messages
	Jobs    []string `json:"jobs,omitempty"` // the names of its jobs

	Policies map[string]Policy `json:"policies,omitempty"` // by name, of the jobs that have one
}

// takesAlarms reports whether the State sets its keys' alarms, and handles OpDeadline.
func (h *Hello) takesAlarms() bool { return h.HasDeadline || h.HasJobs }

// Frame is any line after the [Hello]. A frame with an Op is a call, which its sender numbers with N. A
// frame without an Op is the reply to the other side's call with that N.
type Frame struct {
	N  uint64 `json:"n"`
	Op string `json:"op,omitempty"`

	Key      string          `json:"key,omitempty"`
	Identity string          `json:"identity,omitempty"`     // as in the header Berth-Identity
	Epoch    placement.Epoch `json:"epoch,string,omitempty"` // JavaScript would round a number
	At       int64           `json:"at,omitempty"`           // Unix milliseconds; zero is never
	Keys     []string        `json:"keys,omitempty"`
	TableID  string          `json:"tableId,omitempty"`

	ForRequest bool   `json:"forRequest,omitempty"` // OpServe is caused by the service's own code, not by the agent
	HasEnded   bool   `json:"hasEnded,omitempty"`
	Failures   int    `json:"failures,omitempty"` // the number of visits that have failed in a sweep
	Failure    string `json:"failure,omitempty"`  // the error of one of those visits
	Error      string `json:"error,omitempty"`    // not empty if the call has failed

	Scanned   int       `json:"scanned,omitempty"` // the number of rows with a value that OpScan has read
	Times     []int64   `json:"times,omitempty"`   // for OpScan: when the earliest work of each key is due, or zero if its row is unreadable
	Mark      sweep.Row `json:"mark,omitzero"`
	IsWritten bool      `json:"isWritten,omitempty"` // the result of OpWriteMark

	HasGoneBack bool   `json:"hasGoneBack,omitempty"` // the result of opHistory, with the Keys whose confirmed writes are gone
	IsFailing   bool   `json:"isFailing,omitempty"`   // the result of opHealth
	MissingRow  string `json:"missingRow,omitempty"`  // Error is a [jobrow.MissingCauseError]

	JobsAt         int64              `json:"jobsAt,omitempty"` // like At, for the earliest job or message
	Report         *jobrow.Report     `json:"report,omitempty"`
	Token          string             `json:"token,omitempty"`
	Attempt        int                `json:"attempt,omitempty"`
	Amendments     []jobrow.Amendment `json:"amendments,omitempty"`
	Delivery       *jobrow.Delivery   `json:"delivery,omitempty"`
	Page           jobrow.HeaderPage  `json:"page,omitzero"`
	Ack            *jobrow.Ack        `json:"ack,omitempty"`
	IsHandlerError bool               `json:"isHandlerError,omitempty"` // Error comes from the user's function
	RetryAfterMs   *int64             `json:"retryAfterMs,omitempty"`   // with IsHandlerError: the delay that a job has chosen
	TraceParent    string             `json:"traceparent,omitempty"`    // for OpRun: the span of the attempt
}
