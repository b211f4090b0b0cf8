package api

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
)

// handle runs f concurrently with the stream. It waits if requestsInFlight are running.
func (m *memberStream) handle(f func()) error {
	select {
	case m.slots <- struct{}{}:
	case <-m.ctx.Done():
		return nil
	}
	m.tasks.Go(func() {
		defer func() { <-m.slots }()
		f()
	})
	return nil
}

func (m *memberStream) keepalive(nonce uint64) {
	ttl, err := m.driver.Keepalive(m.ctx, m.session.Incarnation)
	switch {
	case errors.Is(err, leader.ErrGone):
		m.endSession(leader.ErrGone)
	case err == nil:
		_ = m.send(&apiv1.ToMember{Message: &apiv1.ToMember_Alive{Alive: &apiv1.Alive{Nonce: nonce, Ttl: durationpb.New(ttl), Servers: m.told.news(m.group)}}}, false)
	}
}

// starting has the member stop what it is making ready and was passed over with. The driver orders that as it happens, and it may have
// happened while the member had no session, or another server led. And it has the member stop what acts and is not in the state, which has lost it
// then: whatever a member was told that it owns is in the view of each later tenure from its beginning.
func (m *memberStream) starting(list []*apiv1.Held) error {
	if len(list) > heldMax {
		return invalid("%d activations in one message, at most %d are allowed", len(list), heldMax)
	}
	var over []leader.Order
	v := m.group.View()
	for _, h := range list {
		id, err := identityOf(h.GetKind(), h.GetKey())
		if err != nil {
			return err
		}
		epoch := placement.Epoch(h.GetEpoch())
		if e, _ := v.Lookup(id); e.Owner != m.session.Incarnation || e.Epoch != epoch {
			over = append(over, leader.Order{Identity: id, Epoch: epoch, Stop: true})
		}
	}
	if len(over) == 0 {
		return nil
	}
	return m.handle(func() { _ = m.sendOrders(over) }) // when that fails the session is over, and the member asks in the next one
}

// released takes in what has stopped: by request or by itself, and by a fault.
func (m *memberStream) released(r *apiv1.Released) error {
	if n := len(r.Held) + len(r.Crashed); n > heldMax {
		return invalid("%d activations in one message, at most %d are allowed", n, heldMax)
	}
	list := slices.Clip(r.Held)
	for _, f := range r.Crashed {
		list = append(list, f.GetHeld())
	}
	return m.heldReport(list, func(i int, id placement.Identity, e placement.Epoch) fsm.Body {
		c := &fsm.Release{Identity: id, Incarnation: m.session.Incarnation, Epoch: e}
		if i >= len(r.Held) {
			c.Failure = placement.Failure{Code: placement.FailureCrash, Text: placement.FitText(r.Crashed[i-len(r.Held)].GetReason(), placement.ReasonBytesMax)}
		}
		return c
	})
}

// heldReport proposes one command for each activation and answers with the outcomes. body is given its place in the list.
func (m *memberStream) heldReport(list []*apiv1.Held, body func(int, placement.Identity, placement.Epoch) fsm.Body) error {
	if len(list) > heldMax {
		return invalid("%d activations in one message, at most %d are allowed", len(list), heldMax)
	}
	var commands [][]byte
	for i, h := range list {
		id, err := identityOf(h.GetKind(), h.GetKey())
		if err != nil {
			return err
		}
		c, err := fsm.Encode(fsm.Command{Body: body(i, id, placement.Epoch(h.GetEpoch()))})
		if err != nil {
			return invalid("%v: %v", id, err)
		}
		commands = append(commands, c)
	}
	if m.reports.add(memberReport{list, commands}) {
		m.tasks.Go(func() {
			for reports := m.reports.take(); len(reports) > 0; reports = m.reports.take() {
				m.proposeReports(reports)
			}
		})
	}
	return nil
}

// proposeReports proposes reports together and answers each separately.
func (m *memberStream) proposeReports(reports []memberReport) {
	var commands [][]byte
	for _, r := range reports {
		commands = append(commands, r.commands...)
	}
	ctx, cancel := context.WithTimeout(m.ctx, confirmBudget)
	defer cancel()
	outcomes, err := m.group.ProposeAll(ctx, commands)
	if err != nil {
		m.unknown(err)
		return
	}
	for _, r := range reports {
		m.answerReport(r.held, outcomes[:len(r.held)])
		outcomes = outcomes[len(r.held):]
	}
}

func (m *memberStream) answerReport(list []*apiv1.Held, outcomes []group.Outcome) {
	answer := &apiv1.Outcome{}
	removed := uint64(0)
	for i, o := range outcomes {
		if o.Err != nil {
			m.unknown(o.Err)
			return
		}
		removed = max(removed, o.Result.Entry.Removed)
		out := &apiv1.HeldOutcome{Held: list[i], Ok: o.Result.Verdict.OK()}
		if !out.Ok {
			id := placement.Identity{Kind: list[i].GetKind(), Key: list[i].GetKey()}
			r, _, _ := apiv1.ReasonOf(verdictError(id, &o.Result))
			out.Reason = string(r)
		}
		answer.Outcomes = append(answer.Outcomes, out)
	}
	if group.Complete(m.group.View(), removed) {
		m.answer(answer)
		return
	}
	select {
	case m.removals <- removalAnswer{answer, removed}:
	default: // the member reports again
	}
}

func (m *memberStream) answer(o *apiv1.Outcome) {
	_ = m.send(&apiv1.ToMember{Message: &apiv1.ToMember_Outcome{Outcome: o}}, false)
}

// removalAnswer is an answer that shows the removal at a log index, so everybody has to see that one first (S7).
type removalAnswer struct {
	outcome *apiv1.Outcome
	removed uint64
}

// answerRemovals sends the answers that wait for removals. It does so beside the reports: what else the member says is not held up.
func (m *memberStream) answerRemovals() {
	for {
		select {
		case a := <-m.removals:
			if m.group.AwaitComplete(m.ctx, a.removed) != nil {
				return // the session is over, or the server stops
			}
			m.answer(a.outcome)
		case <-m.ctx.Done():
			return
		}
	}
}

// unknown ends the session: the member resumes and reports again, which is safe.
func (m *memberStream) unknown(err error) {
	if errors.Is(err, group.ErrQueueFull) {
		return // it reports again when nothing comes
	}
	m.endSession(group.ErrNotLeader)
}

// failures notes why activations failed and gives them to their next candidates. What is settled already, since its kind is
// settled by placing, is released: nobody else may end that, and the member says itself that nothing of it runs. So is what the
// member was not given, which the state machine refuses.
func (m *memberStream) failures(list []*apiv1.Failure) error {
	if len(list) > heldMax {
		return invalid("%d failures in one message, at most %d are allowed", len(list), heldMax)
	}
	of := make([]*apiv1.Held, len(list))
	for i, f := range list {
		of[i] = f.GetHeld()
	}
	v := m.group.View()
	return m.heldReport(of, func(i int, id placement.Identity, epoch placement.Epoch) fsm.Body {
		why := failureOf(list[i])
		e, _ := v.Lookup(id)
		own := e.Owner == m.session.Incarnation && e.Epoch == epoch
		if own {
			m.driver.Failed(id, m.session.Incarnation, why)
		}
		if own && e.Phase == placement.Pending {
			return &fsm.Fail{Identity: id, Epoch: epoch, Failure: why}
		}
		return &fsm.Release{Identity: id, Incarnation: m.session.Incarnation, Epoch: epoch, Failure: why}
	})
}

func failureOf(f *apiv1.Failure) placement.Failure {
	why := placement.Failure{Code: placement.FailureActivation, Text: placement.FitText(f.Reason, placement.ReasonBytesMax)}
	if f.Refused {
		why.Code = placement.FailureRefused
	}
	return why
}

// end proposes that the member drains, or that it has left.
func (m *memberStream) end(body fsm.Body, draining bool) {
	ctx, cancel := context.WithTimeout(m.ctx, confirmBudget)
	defer cancel()
	c, err := fsm.Encode(fsm.Command{Body: body})
	if err != nil {
		return
	}
	if _, err := m.group.Propose(ctx, c); err != nil {
		m.unknown(err)
		return
	}
	if !draining {
		if m.group.AwaitComplete(ctx, m.group.View().Index) != nil {
			return // the member leaves again
		}
	}
	_ = m.send(&apiv1.ToMember{Message: &apiv1.ToMember_Left{Left: &apiv1.Left{Draining: draining}}}, !draining)
	if !draining {
		m.cancel()
	}
}
