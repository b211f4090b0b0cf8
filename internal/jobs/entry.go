package jobs

import (
	"crypto/rand"
	"encoding/json"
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
	// EntriesBytesMax limits all jobs and pending messages of a key, as JSON. Only a change that adds an
	// entry is refused, so a full header can still record failures and become empty.
	EntriesBytesMax = 1 << 20
	// ReceiptsMax limits the receipts of a key. Further messages wait in their senders' rows.
	ReceiptsMax = 20_000
)

// Entry is a job in a key's header. With To, it is a message.
type Entry struct {
	// Token is unique. A job that replaces another has a new one.
	Token string          `json:"t"`
	Name  string          `json:"name"`
	ID    string          `json:"id,omitempty"`
	At    int64           `json:"at"` // of the next attempt, in Unix milliseconds
	Args  json.RawMessage `json:"args,omitempty"`
	Tries int             `json:"tries,omitempty"`
	Error string          `json:"error,omitempty"` // of the last attempt

	To    string `json:"to,omitempty"`    // the receiver, as kind/key
	Stamp int64  `json:"stamp,omitempty"` // must exceed the receiver's floor
	Sent  bool   `json:"sent,omitempty"`  // the receiver has applied it, and still has its receipt
}

// IsMessage reports whether the entry is a message.
func (e *Entry) IsMessage() bool { return e.To != "" }

// tokenRandomLength gives 80 random bits.
const tokenRandomLength = 16

// NewToken returns the token for an entry that is added under an epoch.
func NewToken(epoch placement.Epoch) string {
	return tokenPrefix(epoch) + rand.Text()[:tokenRandomLength]
}

func tokenPrefix(epoch placement.Epoch) string { return strconv.FormatUint(uint64(epoch), 10) + "-" }

func (e *Entry) wasAddedUnder(epoch placement.Epoch) bool {
	return strings.HasPrefix(e.Token, tokenPrefix(epoch))
}

// Amendment is what the runner changes in an entry. Its zero fields change nothing, and neither does an
// amendment of an entry that is gone.
type Amendment struct {
	Token  string `json:"t"`
	Remove bool   `json:"remove,omitempty"`
	Sent   bool   `json:"sent,omitempty"` // also drops Args, Tries and Error
	At     int64  `json:"at,omitempty"`
	Tries  int    `json:"tries,omitempty"`
	Error  string `json:"error,omitempty"`
	Stamp  int64  `json:"stamp,omitempty"` // never lowers the stamp
}

// recoveryDelay is how far the alarm stays ahead of an entry that is due. An owner starts its entries by
// itself, so that alarm matters only if the key has lost its owner.
const recoveryDelay = 5 * time.Second

// AlarmTime returns the time for the alarm of a key whose earliest entry has the time atMs. The store
// must have set that alarm before it writes the entry.
func AlarmTime(atMs int64) time.Time {
	return time.UnixMilli(max(atMs, time.Now().Add(recoveryDelay).UnixMilli()))
}

// HandlerError is a failure of the application's own function. It gets a longer backoff than an outage,
// because each attempt may repeat a costly side effect.
type HandlerError struct{ Err error }

func (e *HandlerError) Error() string { return e.Err.Error() }

func (e *HandlerError) Unwrap() error { return e.Err }
