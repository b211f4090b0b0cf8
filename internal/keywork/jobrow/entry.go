package jobrow

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/placement"
)

// The limits of a key's jobs and messages. The libraries for Node.js and Python have the same.
const (
	// NameBytesMax limits the name of a job or a message, and IDBytesMax the ID of a job.
	NameBytesMax, IDBytesMax = 64, 512
	// ArgsBytesMax limits the arguments of one job or message, as JSON.
	ArgsBytesMax = 64 << 10
	// EntriesBytesMax limits all jobs and pending messages of a key together, as JSON. The limit applies only
	// to a change that adds an entry. So a full header can still record failures, and become empty again.
	EntriesBytesMax = 1 << 20
	// FinishingBytesMax replaces EntriesBytesMax for the changes of jobs and messages. Otherwise two full keys
	// could never reply to each other, and so would stay full. It must stay below keywork.DeliveryBytesMax.
	FinishingBytesMax = 3 << 20
	// DeliveryRecordsMax limits the delivery records of a key. While a key has that many, further messages to it wait
	// in their senders' rows.
	DeliveryRecordsMax = 20_000
)

// Entry is a job or a pending message in a key's header. It is a message if To is set.
type Entry struct {
	// Token identifies the entry, and is never reused. A job that replaces another job gets a new token.
	Token string          `json:"t"`
	Name  string          `json:"name"`
	ID    string          `json:"id,omitempty"`
	At    int64           `json:"at"` // of the next attempt, in Unix milliseconds
	Args  json.RawMessage `json:"args,omitempty"`
	Tries int             `json:"tries,omitempty"` // counts the handler's own failures
	Error string          `json:"error,omitempty"` // of the last failure, whatever its cause
	// FailedAt is the time of the first failure, in Unix milliseconds.
	FailedAt int64 `json:"failedAt,omitempty"`
	// Suspects is set while a recorded start of a job has no outcome. The lower it is, the more a crash
	// would point at this job. See runner/suspects.go.
	Suspects int `json:"suspects,omitempty"`
	// Hangs counts the attempts of a job that were aborted because they seemed to hang. See runner/hang.go.
	Hangs int `json:"hangs,omitempty"`
	// TraceParent is the span of the change that has added the entry, as in the header of W3C Trace Context.
	TraceParent string `json:"traceparent,omitempty"`

	To    string `json:"to,omitempty"`    // the receiver, as kind/key
	Stamp int64  `json:"stamp,omitempty"` // the receiver refuses the message unless this exceeds its floor
	Sent  bool   `json:"sent,omitempty"`  // the receiver has applied the message, and still has its delivery record
}

// IsMessage reports whether the entry is a message.
func (e *Entry) IsMessage() bool { return e.To != "" }

// IsPending reports whether an operator sees the entry. A sent message is only bookkeeping, unless its receiver cannot be
// told to forget its delivery record.
func (e *Entry) IsPending() bool { return !e.Sent || e.Error != "" }

// HasFailed reports whether the entry records a failure, whatever its cause.
func (e *Entry) HasFailed() bool { return e.Tries > 0 || e.Error != "" || e.FailedAt != 0 }

// tokenRandomLength is the number of random characters in a token. Each has five bits, which makes 80.
const tokenRandomLength = 16

// NewToken returns the token for a new entry. The token begins with the epoch of the activation that adds the
// entry, so that the runner can recognize a job which no earlier owner can have attempted.
func NewToken(epoch placement.Epoch) string {
	return tokenPrefix(epoch) + rand.Text()[:tokenRandomLength]
}

func tokenPrefix(epoch placement.Epoch) string { return strconv.FormatUint(uint64(epoch), 10) + "-" }

// WasAddedUnder reports whether the activation with that epoch has added the entry.
func (e *Entry) WasAddedUnder(epoch placement.Epoch) bool {
	return strings.HasPrefix(e.Token, tokenPrefix(epoch))
}

// Amendment is a change that the runner makes to a stored entry, for example to record a failed attempt. A
// field that is zero changes nothing. If the row no longer has the token, the whole amendment is ignored.
type Amendment struct {
	Token  string `json:"t"`
	Remove bool   `json:"remove,omitempty"`
	Sent   bool   `json:"sent,omitempty"` // also drops Args, Tries, Error and FailedAt
	At     int64  `json:"at,omitempty"`
	Tries  int    `json:"tries,omitempty"`
	Error  string `json:"error,omitempty"`
	Stamp  int64  `json:"stamp,omitempty"` // never lowers the stamp

	FailedAt int64 `json:"failedAt,omitempty"`
	Hangs    int   `json:"hangs,omitempty"`
	Suspects *int  `json:"suspects,omitempty"` // a pointer to zero removes the entry's field

	Cause Cause `json:"cause,omitzero"` // of the write; it is not stored
}

// RecoveryDelay is the least time between now and a key's alarm. An owner starts due entries by itself, so
// the alarm is needed only if the key loses its owner. Most entries have finished before the delay has
// passed.
const RecoveryDelay = 5 * time.Second

// AlarmTime returns the time for the alarm of a key whose earliest entry is due at atMs. A State must set
// that alarm before it writes the entry, or a crash between the two could leave an entry that nothing wakes.
func AlarmTime(atMs int64) time.Time {
	return time.UnixMilli(max(atMs, time.Now().Add(RecoveryDelay).UnixMilli()))
}

// HandlerError wraps an error of the application's own function. Only such a failure counts as an attempt,
// and raises the backoff. After any other error, as in an outage, the runner retries within seconds.
type HandlerError struct{ Err error }

func (e *HandlerError) Error() string { return e.Err.Error() }

func (e *HandlerError) Unwrap() error { return e.Err }

// ErrCrashed is the error of an attempt if the job's process has ended, while the runner's process lives on.
var ErrCrashed = errors.New("the job's process has ended")
