package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// Header is the first line of a row that has jobs or messages, or has received a message. Its methods
// never modify the slices that it has, so a copy of the struct is a snapshot.
type Header struct {
	Entries []Entry `json:"jobs"`
	// Receipts has the tokens of the applied messages whose senders may not know that yet.
	Receipts []string `json:"receipts"`
	// Floor is the highest stamp of a message whose receipt is forgotten.
	Floor int64 `json:"floor"`
}

// IsEmpty reports whether the row needs no header.
func (h *Header) IsEmpty() bool { return len(h.Entries) == 0 && len(h.Receipts) == 0 && h.Floor == 0 }

// Amend applies the runner's amendments.
func (h *Header) Amend(amendments []Amendment) {
	byToken := make(map[string]Amendment, len(amendments))
	for _, a := range amendments {
		byToken[a.Token] = a
	}
	entries := make([]Entry, 0, len(h.Entries))
	for _, e := range h.Entries {
		a, isAmended := byToken[e.Token]
		if isAmended {
			e = a.applyTo(e)
		}
		if !a.Remove {
			entries = append(entries, e)
		}
	}
	h.Entries = entries
}

func (a Amendment) applyTo(e Entry) Entry {
	if a.Sent {
		e.Sent, e.Args, e.Tries, e.Error = true, nil, 0, ""
	}
	if a.At != 0 {
		e.At = a.At
	}
	if a.Tries != 0 {
		e.Tries = a.Tries
	}
	if a.Error != "" {
		e.Error = a.Error
	}
	e.Stamp = max(e.Stamp, a.Stamp)
	return e
}

// showsIn reports whether a message is at least as far as the amendment takes it.
func (a Amendment) showsIn(message Entry) bool {
	return !a.Remove && (message.Sent || !a.Sent) && message.Stamp >= a.Stamp
}

// Receive applies the messages of a delivery in order, up to the first that is refused or fails. apply
// makes a message's change, which may add entries to h, or makes none if it fails. The caller must store
// the header and the value together before it passes on the ack.
func (h *Header) Receive(d Delivery, apply func(message Entry) error) (ack Ack) {
	if d.IsForget {
		h.forget(d.Messages)
		return Ack{Applied: len(d.Messages)}
	}
	h.Receipts = slices.Clip(h.Receipts)
	for _, m := range d.Messages {
		switch {
		case slices.Contains(h.Receipts, m.Token): // an earlier ack was lost
		case m.Stamp <= h.Floor:
			ack.Floor = h.Floor
			return ack
		case len(h.Receipts) >= ReceiptsMax:
			ack.Failure = fmt.Sprintf("%s already has %d receipts", d.To, ReceiptsMax)
			return ack
		default:
			if err := apply(m); err != nil {
				ack.Failure = cmp.Or(err.Error(), "the message has failed")
				ack.IsHandlerError = errors.As(err, new(*HandlerError))
				return ack
			}
			h.Receipts = append(h.Receipts, m.Token)
		}
		ack.Applied++
	}
	return ack
}

func (h *Header) forget(messages []Entry) {
	forgotten := make(map[string]bool, len(messages))
	for _, m := range messages {
		forgotten[m.Token] = true
		h.Floor = max(h.Floor, m.Stamp)
	}
	h.Receipts = slices.DeleteFunc(slices.Clone(h.Receipts), func(token string) bool { return forgotten[token] })
}
