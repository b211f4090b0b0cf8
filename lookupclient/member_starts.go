package lookupclient

import (
	"slices"
	"sync"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file tells the leader which activations have left the member's queues, so that it times them
// from their start. The loop does that on its tick, so a quick activation costs no message. On a new
// stream, it also has the leader verify all activations.

// activationList passes activations from workers to the member's loop. It is safe for concurrent use.
type activationList struct {
	mu   sync.Mutex
	list []*Activation
}

// add appends a, and reports whether the list was empty.
func (s *activationList) add(a *Activation) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, a)
	return len(s.list) == 1
}

func (s *activationList) take() (list []*Activation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, s.list = s.list, nil
	return list
}

// reportStarts reports the kind's new calls of Activate that are still running. If there is no
// stream, verifyOwnership reports them on the next one.
func (l *memberLoop) reportStarts(k *hostedKind) {
	var held []*apiv1.Held
	for _, a := range k.starts.take() {
		a.started = true
		if l.stream != nil && l.table.isCurrent(a) && a.state == stateStarting {
			held = append(held, heldOf(a))
		}
	}
	for part := range slices.Chunk(held, reports.MessageMax) {
		l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Started{Started: &apiv1.Started{Held: part}}})
	}
}

// reportOverflow reports that an activation has left the queue out of order. Only a leader of 0.2.0
// needs that, because it infers the other starts.
func (l *memberLoop) reportOverflow(a *Activation) {
	a.overflow = true
	if l.stream != nil && l.table.isCurrent(a) {
		l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Overflow{Overflow: &apiv1.Overflow{Held: []*apiv1.Held{heldOf(a)}}}})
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
// copies of their disks. They are checked in chunks, because there may be many, and all members
// reconnect together after a leader change.
func (l *memberLoop) verifyOwnership() {
	var starting, active []*Activation
	for _, a := range l.table.activations {
		switch a.state {
		case stateStarting:
			starting = append(starting, a)
			if a.started {
				a.kind.starts.add(a)
			}
			if a.overflow {
				l.reportOverflow(a)
			}
		case stateActive:
			active = append(active, a)
		}
	}
	l.sendOwnershipQuery(starting)
	l.unverified = slices.Collect(slices.Chunk(active, verifyChunkMin+len(active)/verifyChunks))
	l.stream.Due("acting", l.m.config.Now()) // delay the first chunk too
}

const (
	// verifyChunks is the number of chunks in which active activations are verified. One is sent
	// per leaderdial.ResendInterval, so the whole check takes a minute.
	verifyChunks = 30
	// verifyChunkMin is the minimum size of a chunk.
	verifyChunkMin = 20
)

// sendOwnershipQuery asks the leader to check the activations in list that are still current.
func (l *memberLoop) sendOwnershipQuery(list []*Activation) {
	for part := range slices.Chunk(list, reports.MessageMax) {
		var held []*apiv1.Held
		for _, a := range part {
			if l.table.isCurrent(a) {
				held = append(held, heldOf(a))
			}
		}
		l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Starting{Starting: &apiv1.Starting{Held: held}}})
	}
}
