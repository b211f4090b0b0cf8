package lookupclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
)

// This file applies the messages that a key receives. [jobrow.Header.Receive] decides which of them are new.

// errNothingApplied ends the change of a delivery that needs no write.
var errNothingApplied = errors.New("the delivery has applied no message")

// Receive implements [keywork.Row]. It stores the changes and the records of a delivery, as one change of a batch.
// The caller must be a handler of the activation.
//
// A delivery that applies nothing writes nothing, so its ack may come from an owner that has been replaced.
// docs/internals/jobs.md explains why that is safe.
func (j *keyJobs[T]) Receive(ctx context.Context, d jobrow.Delivery) (ack jobrow.Ack, err error) {
	_, err = j.cell.state.batch(ctx, j.cell.activation, func(v *T, h *jobrow.Header) (*jobrow.Header, error) {
		isChanged := d.IsForget || d.NeedsWrite
		h, ack = h.Receive(d, func(h *jobrow.Header, message jobrow.Entry) (*jobrow.Header, error) {
			after, next, err := j.applyMessage(*v, h, d, message)
			if err == nil {
				*v, isChanged = after, true
			}
			return next, err
		})
		// A load can show a delivery record whose write has failed because no standby has confirmed it. A successful
		// write makes that delivery record durable.
		confirmsLoadedRecord := ack.Applied > 0 && !j.isWritten
		if !isChanged && !confirmsLoadedRecord {
			return nil, errNothingApplied
		}
		return h, nil
	})
	// If the delivery has seen an earlier change of its batch whose write has failed, the error is that write's.
	if errors.Is(err, errNothingApplied) {
		err = nil
	}
	ack.Commit = j.commit()
	return ack, err
}

// applyMessage returns the value and the header after one message. It changes a copy of the value, because
// the earlier messages of the delivery are stored even if this message fails halfway.
func (j *keyJobs[T]) applyMessage(before T, h *jobrow.Header, d jobrow.Delivery, message jobrow.Entry) (v T, _ *jobrow.Header, _ error) {
	state := j.cell.state
	handle, isKnown := state.handlers.messages[message.Name].(messageFunc[T])
	if !isKnown {
		return v, nil, fmt.Errorf("the receiver's release has no message %.80q: deploy one that has it", message.Name)
	}
	v = deepcopy.Of(before)
	h, err := j.applyJobChange(&v, h, func(v *T, key *Key) error {
		key.traceParent = message.TraceParent
		return handle(v, key, Message[json.RawMessage]{From: jobrow.IdentityOf(d.From), Args: message.Args})
	})
	if err != nil {
		return v, h, err
	}
	// The messages of a delivery share one write. As in a batch, the next message must see the value that a
	// write would have kept. A value that cannot be stored must fail only this message, and not that write.
	err = j.callJobCode(func() error {
		if err := j.cell.checkUnexported(before, v); err != nil {
			return err
		}
		stored, _, err := state.store().Preview(v)
		if err == nil {
			v = state.valueToKeep(j.cell.activation, v, stored)
		}
		return err
	})
	return v, h, err
}
