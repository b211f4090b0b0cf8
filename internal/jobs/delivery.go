package jobs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/placement"
)

// This file is the sender's side of messages.
//
// The receiver stores a receipt with a message's change. Once the sender has stored that the message is
// sent, it has the receiver forget that receipt. A frozen earlier owner may still hold a copy of the
// message. So the receiver also raises its floor to the message's stamp, and refuses stamps up to its
// floor. A message that is refused while it is pending gets a higher stamp. No step needs clocks that agree.

const (
	// deliveryMax limits the messages of one delivery.
	deliveryMax     = 256
	deliveryTimeout = 10 * time.Second
	// drainDeliveryTime is how long a delivery may hold up [Runner.Drain]. If all members are cordoned, its
	// receiver gets no owner.
	drainDeliveryTime = time.Second
	// forgetDelay keeps a receiver's floor below the stamps of most pending messages.
	forgetDelay = 4 * time.Second
	// stampLead lifts a new stamp above the floor. It is less than the shortest wait for a forget, so a floor
	// that a wrong clock has raised grows more slowly than the right clocks.
	stampLead = forgetDelay / 4
)

// Delivery is a call from a sender's owner to a receiver's.
type Delivery struct {
	From string `json:"from"` // as kind/key
	To   string `json:"to"`
	// IsForget indicates that the receiver has applied these messages, and may drop their receipts.
	IsForget bool    `json:"isForget,omitempty"`
	Messages []Entry `json:"messages"` // in the sender's order
}

// Ack is the receiver's reply to a [Delivery]. It follows the receiver's write.
type Ack struct {
	// Applied counts the messages from the first on that have a stored receipt, or no longer have one
	// after a forget.
	Applied int `json:"applied,omitempty"`
	// Floor is set if it has refused the next message.
	Floor int64 `json:"floor,omitempty"`
	// Failure is why the next message has failed otherwise.
	Failure string `json:"failure,omitempty"`
	// IsHandlerError indicates that the failure is a [HandlerError].
	IsHandlerError bool `json:"isHandlerError,omitempty"`
}

func (a Ack) err() error {
	switch {
	case a.Failure == "":
		return nil
	case a.IsHandlerError:
		return &HandlerError{errors.New(a.Failure)}
	}
	return errors.New(a.Failure)
}

// IdentityOf parses the sender or the receiver of a message. It does not validate the result.
func IdentityOf(text string) placement.Identity {
	kind, key, _ := strings.Cut(text, "/")
	return placement.Identity{Kind: kind, Key: key}
}

var errInvalidAck = errors.New("the receiver's reply does not fit the delivery")

// deliver makes one attempt for the first messages of a route.
func (q *Queue) deliver(ctx context.Context, messages []Entry) error {
	d := q.deliveryOf(messages)
	var ack Ack
	err := q.runner.inSlot(ctx, slotGroup{kind: IdentityOf(d.To).Kind}, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
		defer cancel()
		defer context.AfterFunc(q.runner.draining, func() { time.AfterFunc(drainDeliveryTime, cancel) })()
		ack, err = q.runner.config.Deliver(ctx, d)
		return err
	})
	if err == nil && !ack.fits(d) {
		err = errInvalidAck // it would otherwise be repeated without a pause
	}
	if err == nil {
		if err := q.record(ctx, d, ack); err != nil {
			q.observeFailedWrite(ctx, messages[0], err)
			return err
		}
		messages, err = messages[ack.Applied:], ack.err()
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	return q.fail(ctx, messages, err)
}

func (q *Queue) deliveryOf(messages []Entry) Delivery {
	first := messages[0]
	batch := slices.Clone(messages[:min(len(messages), deliveryMax)])
	if first.Sent { // receipts that are nearly due share the call
		dueBy := time.Now().Add(forgetDelay / 2).UnixMilli()
		batch = slices.DeleteFunc(batch, func(m Entry) bool { return m.Token != first.Token && m.At > dueBy })
	}
	return Delivery{From: q.id.String(), To: first.To, IsForget: first.Sent, Messages: batch}
}

// fits reports whether an ack covers all messages of a delivery, or explains where it has stopped.
func (a Ack) fits(d Delivery) bool {
	switch {
	case a.Applied < 0 || a.Applied > len(d.Messages):
		return false
	case a.Applied == len(d.Messages):
		return a.Failure == ""
	case d.IsForget: // it is one change
		return a.Applied == 0 && a.Failure != ""
	}
	return a.Failure != "" || a.Floor >= d.Messages[a.Applied].Stamp
}

// record stores what an ack says in the sender's row.
func (q *Queue) record(ctx context.Context, d Delivery, ack Ack) error {
	now := time.Now()
	var amendments []Amendment
	for i, m := range d.Messages {
		switch isApplied := i < ack.Applied; {
		case isApplied && d.IsForget:
			amendments = append(amendments, Amendment{Token: m.Token, Remove: true})
		case isApplied:
			amendments = append(amendments, Amendment{Token: m.Token, Sent: true, At: now.Add(forgetDelay).UnixMilli()})
		case m.Stamp <= ack.Floor:
			stamp := max(now.UnixMilli(), ack.Floor+stampLead.Milliseconds())
			amendments = append(amendments, Amendment{Token: m.Token, Stamp: stamp})
		}
	}
	if len(amendments) == 0 {
		return nil
	}
	if err := q.key.Amend(ctx, amendments); err != nil {
		return err
	}
	q.dropUnamended(amendments)
	if !d.IsForget {
		for _, m := range d.Messages[:ack.Applied] {
			q.observe(m, Attempt{Number: m.Tries + 1, Result: Done})
		}
	}
	return nil
}
