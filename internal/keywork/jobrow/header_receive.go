package jobrow

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// This file is the receiver's side of messages. runner/delivery.go explains delivery records, stamps and the floor.

// DeliveryRecord is the token of a message that the key has applied. The key keeps it for as long as the sender may
// not know of that success, and so may deliver the message again. In a row, the records have the name "receipts".
type DeliveryRecord string

// ApplyMessage makes the change of one message. It returns h, with the jobs and messages that the change has added
// or removed. If it fails, it must have changed nothing.
type ApplyMessage func(h *Header, message Entry) (*Header, error)

// Receive applies the messages of a delivery in order, up to the first that is refused or fails. It returns the
// header with their delivery records. The caller must store that header together with the value, before it sends the
// ack, and must then set [Ack.Commit].
func (h *Header) Receive(d Delivery, apply ApplyMessage) (*Header, Ack) {
	if d.IsForget {
		return h.withoutRecords(d), Ack{Applied: len(d.Messages)}
	}
	var ack Ack
	records := slices.Clip(h.records)
messages:
	for _, m := range d.Messages {
		switch {
		case slices.Contains(records, DeliveryRecord(m.Token)):
			// The message is already applied, but the sender has not got that ack.
		case m.Stamp <= h.floor:
			// The message has no record, but its record may be forgotten: a paused earlier owner of the sender can
			// deliver a late copy. If the message is new, its sender retries it with a stamp above the floor.
			ack.Floor = h.floor
			break messages
		case len(records) >= DeliveryRecordsMax:
			ack.Failure = fmt.Sprintf("%s already has %d receipts", d.To, DeliveryRecordsMax)
			break messages
		default:
			changed, err := apply(h, m)
			if err != nil {
				ack.Failure = cmp.Or(err.Error(), "the message has failed")
				ack.IsHandlerError = errors.As(err, new(*HandlerError))
				break messages
			}
			h = changed
			records = append(records, DeliveryRecord(m.Token))
		}
		ack.Applied++
	}
	next := *h
	next.records = records
	if len(records) == len(h.records) {
		return &next, ack
	}
	return next.withCause(NewCause(d.Commit, Pending, d.Messages[:ack.Applied])), ack
}

// withoutRecords forgets the delivery records of a delivery's messages. It raises the floor to their stamps, so that a late copy of
// such a message is still refused.
func (h *Header) withoutRecords(d Delivery) *Header {
	next := *h
	forgotten := make(map[DeliveryRecord]bool, len(d.Messages))
	for _, m := range d.Messages {
		forgotten[DeliveryRecord(m.Token)] = true
		next.floor = max(next.floor, m.Stamp)
	}
	next.records = slices.DeleteFunc(slices.Clone(h.records), func(r DeliveryRecord) bool { return forgotten[r] })
	if len(next.records) == len(h.records) {
		return &next
	}
	// A sender that has lost the step Sent delivers the message again, and only the delivery record would stop that.
	return next.withCause(NewCause(d.Commit, Sent, d.Messages))
}
