package jobrow

import (
	"fmt"
	"slices"

	"github.com/berth/berth/placement"
)

// This file ties each step of a message to the step before it, which another row has stored. A database that fails over
// can lose that earlier step after it has confirmed it. The later step must then not be stored either, or the message
// would keep only one of its halves. docs/internals/failover.md has the design.

// Commit is a state of a row that its database has confirmed. The zero value stands for an unknown one.
type Commit struct {
	Table   string          `json:"table"` // its ID
	Row     string          `json:"row"`   // the column identity, which a wrapper of a Store may have changed
	Epoch   placement.Epoch `json:"epoch,string"`
	Version int64           `json:"version,string"`
}

// Follows reports whether the activation that has made an earlier commit has made c on top of it.
func (c Commit) Follows(earlier Commit) bool {
	return c.Row == earlier.Row && c.Epoch == earlier.Epoch && c.Version > earlier.Version
}

// Step is what a row says about some messages.
type Step string

// The steps on which another row's write can depend.
const (
	Pending Step = "pending" // the sender has yet to deliver the last of them, and no other message precedes them
	Applied Step = "applied" // the receiver has their delivery records
	Sent    Step = "sent"    // the sender will not deliver them again
)

// Cause is a step in another row, without which a write must not be stored. A State stores the write only if, within
// the same statement or on the same connection, that row still has the commit's epoch, and at least its version. If the
// row has another, as after a move, [Cause.IsIn] decides. A State ignores a cause in a table with another ID.
type Cause struct {
	Commit
	Step   Step     `json:"step"`
	Tokens []string `json:"tokens"` // of one or more messages from one sender to one receiver, in their order
}

// IsIn reports whether the header of the cause's row shows the step.
func (c Cause) IsIn(h *Header) bool {
	last := c.Tokens[len(c.Tokens)-1]
	if c.Step == Applied {
		return slices.Contains(h.records, DeliveryRecord(last)) // a receiver applies messages in order
	}
	if c.Step == Sent {
		return !slices.ContainsFunc(h.entries, func(e *encodedEntry) bool { return !e.Sent && slices.Contains(c.Tokens, e.Token) })
	}
	i := slices.IndexFunc(h.entries, func(e *encodedEntry) bool { return !e.Sent && e.Token == last })
	return i >= 0 && !slices.ContainsFunc(h.entries[:i], func(e *encodedEntry) bool {
		return !e.Sent && e.To == h.entries[i].To && !slices.Contains(c.Tokens, e.Token)
	})
}

// NewCause returns the cause for a step of some messages. It returns the zero Cause if the commit is unknown.
func NewCause(commit Commit, step Step, messages []Entry) Cause {
	if commit.Row == "" {
		return Cause{}
	}
	tokens := make([]string, len(messages))
	for i, m := range messages {
		tokens[i] = m.Token
	}
	return Cause{commit, step, tokens}
}

// MissingCauseError is the error of a write that was not stored, because its table lacks a [Cause].
type MissingCauseError struct{ Row string }

func (e *MissingCauseError) Error() string {
	return fmt.Sprintf("the write includes a step of a message, and the table lacks the step before it in %.200q, as after a failover", e.Row)
}

// Causes returns the causes of the edits since the last write.
func (h *Header) Causes() []Cause { return h.causes }

// withCause returns the header with a further cause, unless that is zero.
func (h *Header) withCause(c Cause) *Header {
	if c.Row == "" {
		return h
	}
	next := *h
	next.causes = append(slices.Clip(h.causes), c)
	return &next
}
