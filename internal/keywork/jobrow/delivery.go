package jobrow

import (
	"errors"
	"strings"

	"github.com/berth/berth/placement"
)

// This file has what the owners of two keys exchange for a message. runner/delivery.go explains the protocol.

// Delivery is a call from the owner of a sender to the owner of a receiver, with one or more messages.
type Delivery struct {
	From string `json:"from"` // as kind/key
	To   string `json:"to"`
	// IsForget indicates that the sender has recorded these messages as sent, so that the receiver may forget
	// their delivery records.
	IsForget bool    `json:"isForget,omitempty"`
	Messages []Entry `json:"messages"` // in the sender's order
	// Commit is a state of the sender's row that has the messages as they are here. See [Cause].
	Commit Commit `json:"commit,omitzero"`
	// NeedsWrite makes the receiver write its row even if it has all the messages. The sender's table has lacked the
	// commit of an earlier ack.
	NeedsWrite bool `json:"needsWrite,omitempty"`
}

// Ack is the receiver's reply to a [Delivery]. The receiver sends it only after its write.
type Ack struct {
	// Applied is the number of messages, from the first on, that now have a stored delivery record. With
	// [Delivery.IsForget], it is the number of messages whose delivery records are gone.
	Applied int `json:"applied,omitempty"`
	// Floor is the receiver's floor, if that is why the receiver has refused the next message.
	Floor int64 `json:"floor,omitempty"`
	// Failure is the error text, if the next message has failed for another reason.
	Failure string `json:"failure,omitempty"`
	// IsHandlerError indicates that the failure is a [HandlerError].
	IsHandlerError bool `json:"isHandlerError,omitempty"`
	// MissingRow is [MissingCauseError.Row], if that is the failure. It may concern another delivery in the same write.
	MissingRow string `json:"missingRow,omitempty"`
	// Commit is a state of the receiver's row that has the delivery records of the applied messages.
	Commit Commit `json:"commit,omitzero"`
}

// FailedAck returns the ack for a delivery of which nothing was stored.
func FailedAck(err error) Ack {
	ack := Ack{Failure: err.Error(), IsHandlerError: errors.As(err, new(*HandlerError))}
	if missing, ok := errors.AsType[*MissingCauseError](err); ok {
		ack.MissingRow = missing.Row
	}
	return ack
}

// Err returns the failure of the next message, or nil.
func (a Ack) Err() error {
	switch {
	case a.Failure == "":
		return nil
	case a.IsHandlerError:
		return &HandlerError{errors.New(a.Failure)}
	}
	return errors.New(a.Failure)
}

// WaitsForReceiver reports whether the next message has failed without a call of its handler, as when the receiver
// lacks its name. The receiver's process logs that, because its operators may not see the log of the sender.
func (a Ack) WaitsForReceiver() bool {
	return a.Failure != "" && !a.IsHandlerError && a.MissingRow == ""
}

// IdentityOf parses the sender or the receiver of a message. It does not validate the result.
func IdentityOf(text string) placement.Identity {
	kind, key, _ := strings.Cut(text, "/")
	return placement.Identity{Kind: kind, Key: key}
}
