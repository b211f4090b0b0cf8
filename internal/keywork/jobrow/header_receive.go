package jobrow

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// This file is the receiver's side of messages. delivery.go explains receipts, stamps and the floor.

// ApplyMessage makes the change of one message. It returns h, with the jobs and messages that the change has added
// or removed. If it fails, it must have changed nothing.
type ApplyMessage func(h *Header, message Entry) (*Header, error)

// Receive applies the messages of a delivery in order, up to the first that is refused or fails. It returns the
// header with their receipts. The caller must store that header together with the value, before it sends the ack.
func (h *Header) Receive(d Delivery, apply ApplyMessage) (*Header, Ack) {
	if d.IsForget {
		return h.withoutReceipts(d.Messages), Ack{Applied: len(d.Messages)}
	}
	var ack Ack
	receipts := slices.Clip(h.receipts)
messages:
	for _, m := range d.Messages {
		switch {
		case slices.Contains(receipts, m.Token): // it is already applied, but the sender has not got that ack
		case m.Stamp <= h.floor: // it may be a late copy of a message whose receipt is forgotten
			ack.Floor = h.floor
			break messages
		case len(receipts) >= DeliveryRecordsMax:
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
			receipts = append(receipts, m.Token)
		}
		ack.Applied++
	}
	next := *h
	next.receipts = receipts
	return &next, ack
}

// withoutReceipts forgets the receipts of messages. It raises the floor to their stamps, so that a late copy of such
// a message is still refused.
func (h *Header) withoutReceipts(messages []Entry) *Header {
	next := *h
	forgotten := make(map[string]bool, len(messages))
	for _, m := range messages {
		forgotten[m.Token] = true
		next.floor = max(next.floor, m.Stamp)
	}
	next.receipts = slices.DeleteFunc(slices.Clone(h.receipts), func(token string) bool { return forgotten[token] })
	return &next
}
