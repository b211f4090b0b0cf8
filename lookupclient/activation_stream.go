package lookupclient

import (
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file is the table's end of the member's stream. The member's loop passes on the leader's messages
// about activations and alarms, and tells the table when it can send.

// beginStream prepares the table for a new stream, on which the member has joined or resumed incarnation. The
// previous stream may have lost messages, so every report without a response is queued again.
func (t *activationTable) beginStream(incarnation *leaseclock.Lease) {
	t.incarnation = incarnation
	t.alarms.beginStream(incarnation)
	t.reports.Requeue()
	t.unverified = t.verifyOwnership()
}

// handleMessage handles the leader's message about activations or alarms, and ignores any other message. A
// member that is lingering starts no new activation.
func (t *activationTable) handleMessage(msg *apiv1.ToMember, isLingering bool) {
	switch x := msg.Message.(type) {
	case *apiv1.ToMember_Activate:
		for _, h := range x.Activate.Held {
			refused := isLingering && t.refuseIfNew(h)
			if !refused {
				t.activate(h)
			}
		}
	case *apiv1.ToMember_Stop:
		for _, h := range x.Stop.Held {
			t.handleStop(h)
		}
	case *apiv1.ToMember_Cordoned:
		if x.Cordoned.GetUnsupported() == "" {
			t.host.setCordoned()
		}
	case *apiv1.ToMember_Owned:
		t.handleOwned(x.Owned.GetHeld())
	case *apiv1.ToMember_Outcome:
		for _, o := range x.Outcome.Outcomes {
			t.alarms.handleConfirmation(o)
			t.handleOutcome(o)
		}
		for _, nonce := range x.Outcome.Accepted {
			t.handleAccepted(nonce)
		}
	case *apiv1.ToMember_AlarmOrders:
		t.alarms.handleOrders(x.AlarmOrders.GetOrders())
	case *apiv1.ToMember_AlarmOutcomes:
		t.alarms.handleOutcomes(x.AlarmOutcomes.GetOutcomes())
	}
}

// tickStream does the periodic work that needs a stream. isChunkDue reports whether it is time to have the
// leader check the next chunk of activations.
func (t *activationTable) tickStream(now time.Duration, isChunkDue func() bool) {
	// An overloaded leader drops reports. Requeued reports about alarms go to the front of their queue, so
	// two such calls without a flush between them would change the order. That is why tick cannot do this.
	t.alarms.tracker.RequeueIfSentBy(now - leaderdial.ResendInterval)
	if len(t.unverified) > 0 && isChunkDue() {
		t.sendOwnershipQuery(t.unverified[0])
		t.unverified = t.unverified[1:]
	}
}

// flush sends the queued reports. The member must have a stream.
func (t *activationTable) flush() {
	t.alarms.flush()
	t.reports.Flush(t.host.send, t.host.now)
}

// reportStarts reports the kind's new calls of Activate that are still running. If there is no
// stream, verifyOwnership reports them on the next one.
func (t *activationTable) reportStarts(k *hostedKind) {
	var held []*apiv1.Held
	for _, a := range k.starts.take() {
		if t.isCurrent(a) && a.state() == stateStarting {
			a.call.started = true
			held = append(held, heldOf(a))
		}
	}
	for part := range slices.Chunk(held, reports.MessageMax) {
		t.host.send(&apiv1.FromMember{Message: &apiv1.FromMember_Started{Started: &apiv1.Started{Held: part}}})
	}
}

func heldOf(a *Activation) *apiv1.Held {
	return &apiv1.Held{Kind: a.Identity.Kind, Key: a.Identity.Key, Epoch: uint64(a.Epoch)}
}

// verifyOwnership runs at the start of each stream. It asks the leader to check the member's
// activations against the cluster's state. The leader responds with Stop for each one that it does
// not know.
//
// Starting activations are checked immediately, because a stop order may have been lost with the
// previous stream, or never sent. Active ones can be missing only if servers restarted from older
// copies of their disks. It returns those in chunks for later calls of tickStream, because
// there may be many, and all members reconnect together after a leader change.
func (t *activationTable) verifyOwnership() (chunks [][]*Activation) {
	var starting, active []*Activation
	for _, a := range t.activations {
		switch a.state() {
		case stateStarting:
			starting = append(starting, a)
			if a.call.started {
				a.kind.starts.add(a)
			}
		case stateActive:
			active = append(active, a)
		}
	}
	t.sendOwnershipQuery(starting)
	return slices.Collect(slices.Chunk(active, verifyChunkMin+len(active)/verifyChunks))
}

const (
	// verifyChunks is the number of chunks in which active activations are verified. One is sent
	// per leaderdial.ResendInterval, so the whole check takes a minute.
	verifyChunks = 30
	// verifyChunkMin is the minimum size of a chunk.
	verifyChunkMin = 20
)

// sendOwnershipQuery asks the leader to check the activations in list that are still current.
func (t *activationTable) sendOwnershipQuery(list []*Activation) {
	for part := range slices.Chunk(list, reports.MessageMax) {
		var held []*apiv1.Held
		for _, a := range part {
			if t.isCurrent(a) {
				held = append(held, heldOf(a))
			}
		}
		t.host.send(&apiv1.FromMember{Message: &apiv1.FromMember_Starting{Starting: &apiv1.Starting{Held: held}}})
	}
}
