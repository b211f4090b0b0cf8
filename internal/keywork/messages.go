package keywork

import (
	"context"
	"fmt"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/placement"
)

// This file sends and receives the deliveries of a member. post.go carries them between processes.

var errNoRoomForPost = fmt.Errorf(
	"the member needs a label of its own to send messages: set at most %d in Member.Labels, or with --label",
	placement.MemberLabelsMax-1)

// deliver implements [runner.Config.Deliver]. A member that cannot send may still load a row with messages that another
// process has stored. Those messages then wait, with the reason as their error.
func (h *Host) deliver(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	if h.sendErr != nil {
		return jobrow.Ack{}, h.sendErr
	}
	return h.config.Post.Deliver(ctx, d)
}

// Receive stores a delivery that [Post.Admit] has admitted. The caller must be a handler of the receiver's activation.
// row is nil if the receiver's kind has no jobs or messages.
func (h *Host) Receive(ctx context.Context, key Key, row Row, d jobrow.Delivery) (jobrow.Ack, error) {
	id, _ := key.Placement()
	if row == nil {
		return jobrow.Ack{}, fmt.Errorf("in the receiver's release, kind %s has no messages", id.Kind)
	}
	defer row.Enter(true)()
	defer key.BeginDelivery()()
	ack, err := row.Receive(ctx, d)
	if err == nil && ack.WaitsForReceiver() {
		h.logRefusal(id, d.From, ack.Failure)
	}
	return ack, err
}

// logSeparateTables implements [runner.Config.OnSeparateTables].
func (h *Host) logSeparateTables(kinds runner.KindPair) {
	const message = "messages go between two tables that have the same ID, so a failover that loses commits can lose or repeat such a message"
	h.config.Log().Info(message, "kind", kinds.From, "to", kinds.To)
}
