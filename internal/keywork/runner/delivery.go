package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file is the sender's side of messages. A message changes its receiver exactly once, although a
// delivery can be lost, repeated or late:
//
//  1. The receiver stores the message's token as a delivery record, in the same write as the message's change. It
//     skips a message for which it has a delivery record.
//  2. After the receiver's ack, the sender stores that the message is sent.
//  3. The sender later tells the receiver to forget the delivery record, so that delivery records do not accumulate.
//  4. The sender removes the message from its row.
//
// A paused earlier owner of the sender may still deliver a copy of the message after step 3. So each message
// has a stamp, which begins as the time of sending. In step 3, the receiver raises its floor to that stamp,
// and it refuses all stamps up to its floor. If the floor refuses a message that is still pending, the sender
// stores a higher stamp and retries. An earlier owner cannot do that, because it can no longer write. No step
// needs clocks that agree.
//
// Steps 1 to 3 are stored only if the database still has the step before: see [jobrow.Cause].

const (
	// deliveryMax limits the messages of one delivery.
	deliveryMax = 256
	// DeliveryTimeout limits one delivery, from the moment at which it has its slots.
	DeliveryTimeout = 10 * time.Second
	// drainDeliveryTime is how long a delivery may continue during [Runner.Drain]. If all members are
	// cordoned, the receiver cannot get an owner, and the delivery would delay the drain for its whole
	// timeout.
	drainDeliveryTime = time.Second
	// forgetDelay is how long a delivery record stays before the sender has it forgotten. Forgetting raises the
	// receiver's floor to the message's stamp. After this delay, most messages that are in flight have later
	// stamps, and so are not refused.
	forgetDelay = 4 * time.Second
	// stampLead is how far the new stamp of a refused message lies above the receiver's floor. A sender whose
	// clock is ahead can raise that floor into the future, and each refused message then raises it by
	// stampLead. That is less than the shortest wait before a delivery record is forgotten, so the correct clocks
	// catch up with the floor.
	stampLead = forgetDelay / 4
	// stampAgeMax limits the age of a sent message's stamp. The receiver's floor then tells when the last copy of a
	// message can have left, even if that message had waited for days. The purge of deleted keys relies on that.
	stampAgeMax = time.Hour
)

var errInvalidAck = errors.New("the receiver's reply does not fit the delivery")

// deliver makes one attempt to deliver the first messages of a route.
func (a *attempt) deliver(ctx context.Context, messages []jobrow.Entry) error {
	d := a.queue.deliveryOf(messages)
	d.NeedsWrite = a.missing.Row != ""
	endSpans := a.queue.traceDelivery(ctx, d)
	ack, err := a.queue.runner.send(ctx, d, a.hasFailed())
	if err == nil && !ackFits(ack, d) {
		// An ack without progress or an error would make the queue repeat the delivery without any delay.
		err = errInvalidAck
	}
	endSpans(ack, err)
	if err == nil {
		if err := a.recordAck(ctx, d, ack); err != nil {
			return a.failToWrite(ctx, err)
		}
		if ack.MissingRow != "" && ack.MissingRow == d.Commit.Row {
			return a.checkOwnRow(ctx)
		}
		if err = ack.Err(); err != nil {
			a.turnTo(d.Messages[ack.Applied])
		}
	}
	if errors.Is(err, errDrains) {
		a.retryAt = time.Now().Add(waitMax) // so that the drain can end
		return err
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	return a.fail(ctx, err)
}

// send waits for a slot, and passes a delivery to its receiver.
func (r *Runner) send(ctx context.Context, d jobrow.Delivery, isRetry bool) (ack jobrow.Ack, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(r.draining, func() { time.AfterFunc(drainDeliveryTime, func() { cancel(errDrains) }) })()
	err = r.slots.forDelivery(ctx, d, isRetry, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, DeliveryTimeout)
		defer cancel()
		ack, err = r.config.Deliver(ctx, d)
		return err
	})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return ack, err
}

func (q *Queue) deliveryOf(messages []jobrow.Entry) jobrow.Delivery {
	first := messages[0]
	// The first delivery record is due to be forgotten. Those that are nearly due join it, which saves calls and
	// writes.
	if first.Sent {
		dueBy := time.Now().Add(forgetDelay / 2).UnixMilli()
		messages = slices.DeleteFunc(messages, func(m jobrow.Entry) bool { return m.Token != first.Token && m.At > dueBy })
	}
	return jobrow.Delivery{From: q.id.String(), To: first.To, IsForget: first.Sent, Messages: messages, Commit: q.commitFor(first.To)}
}

// ackFits reports whether an ack is a possible reply to a delivery: it covers all messages, or says why the
// receiver has stopped.
func ackFits(a jobrow.Ack, d jobrow.Delivery) bool {
	switch {
	case a.Applied < 0 || a.Applied > len(d.Messages):
		return false
	case a.Applied == len(d.Messages):
		return a.Failure == ""
	// The receiver forgets all delivery records of a delivery, or none.
	case d.IsForget:
		return a.Applied == 0 && a.Failure != ""
	}
	return a.Failure != "" || a.Floor >= d.Messages[a.Applied].Stamp
}

// record stores the outcome of a delivery in the sender's row. An applied message becomes sent, a message
// whose delivery record is forgotten is removed, and a refused message gets a higher stamp.
func (q *Queue) record(ctx context.Context, d jobrow.Delivery, ack jobrow.Ack) error {
	now := time.Now()
	var amendments []jobrow.Amendment
	for i, m := range d.Messages {
		switch isApplied := i < ack.Applied; {
		case isApplied && d.IsForget:
			amendments = append(amendments, jobrow.Amendment{Token: m.Token, Remove: true})
		case isApplied:
			amendments = append(amendments, sentAmendment(m, now))
		case m.Stamp <= ack.Floor:
			stamp := max(now.UnixMilli(), ack.Floor+stampLead.Milliseconds())
			amendments = append(amendments, jobrow.Amendment{Token: m.Token, Stamp: stamp})
		}
	}
	if len(amendments) == 0 {
		return nil
	}
	if ack.Applied > 0 && !d.IsForget {
		amendments[0].Cause = jobrow.NewCause(ack.Commit, jobrow.Applied, d.Messages[:ack.Applied])
	}
	if err := q.amend(ctx, amendments...); err != nil {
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

// sentAmendment returns the amendment after which a message only waits for its receiver to forget the delivery record.
func sentAmendment(m jobrow.Entry, now time.Time) jobrow.Amendment {
	sent := jobrow.Amendment{Token: m.Token, Sent: true, At: now.Add(forgetDelay).UnixMilli()}
	if oldest := now.Add(-stampAgeMax).UnixMilli(); m.Stamp < oldest {
		sent.Stamp = oldest
	}
	return sent
}
