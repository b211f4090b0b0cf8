package api

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Move has another member own an identity, and waits a moment for it: first for the owner to let go, as Remove does, then
// for the member, as Place does.
func (s *Server) Move(ctx context.Context, req *apiv1.MoveRequest) (*apiv1.MoveResponse, error) {
	id, err := identityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	wait, err := waitOf(req.Wait)
	if err != nil {
		return nil, err
	}
	command, err := requestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.tenure()
	if err != nil {
		return nil, err
	}
	command.Body = &fsm.Move{Identity: id, Epoch: placement.Epoch(req.Epoch), To: placement.MemberID(req.To)}
	r, err := t.propose(ctx, command)
	if err != nil {
		return nil, err
	}
	m := moving{placing: placing{tenured: t, server: s, id: id, changed: r.Verdict == placement.Done}, to: placement.MemberID(req.To), from: r.Entry.Epoch}
	if err := m.begun(&r); err != nil {
		return nil, err
	}
	return m.await(ctx, s, wait)
}

// moving is one identity on its way to a member.
type moving struct {
	placing
	to   placement.MemberID
	from placement.Epoch // of the placement that ends; zero when it has ended already
}

// begun looks at the verdict of the Move.
func (m *moving) begun(r *fsm.Result) error {
	v := m.group.View()
	switch r.Verdict {
	case placement.Unsettled, placement.NotPlaced:
		if m.going(v) {
			return nil // since a call before this one
		}
	case placement.Forgotten:
		if _, moves := v.Move(m.id); moves { // as a call before this one wanted, or somebody who has moved it on
			e, _ := v.Lookup(m.id)
			m.from = e.Epoch
			return nil
		}
	case placement.MemberUnknown:
		return memberUnknown(string(m.to))
	case placement.Blocked:
		return identityBlocked(v, m.id)
	case placement.NotEligible:
		to, because := v.Roster.Find(m.to), "may be given it now, and could not when it was asked"
		if to != nil {
			because = unfit(v, to, m.id.Kind)
		}
		data := identityData(m.id)
		data["member."+string(m.to)] = because
		return fail(apiv1.ReasonNoEligibleMember, data, "%v cannot go to %s: that member %s", m.id, m.to, because)
	}
	return verdictError(m.id, r)
}

// going says whether the identity is on its way to the member: it is until somebody places it.
func (m *moving) going(v *snapshot.View) bool {
	move, ok := v.Move(m.id)
	return ok && move.To == m.to
}

// await waits until somebody else owns the identity, and places it when nobody does.
func (m *moving) await(ctx context.Context, s *Server, wait time.Duration) (*apiv1.MoveResponse, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		w := m.driver.Watch(m.id)
		v := m.group.View()
		e, owner := v.Lookup(m.id)
		there := owner != nil && (e.Epoch != m.from || owner.ID == m.to && !e.Draining)
		if e.Phase == placement.Settled && there {
			m.driver.Unwatch(w)
			return &apiv1.MoveResponse{Done: true, Placement: placementMessage(m.id, e, owner), Read: s.proof(ctx, v)}, nil
		}
		if m.changed && m.epoch == 0 && there && e.Phase == placement.Pending {
			m.epoch = e.Epoch // a former call of this request has placed it
		}
		if e.Phase == placement.Absent {
			m.driver.Unwatch(w)
			if err := m.place(ctx, v); err != nil {
				return nil, err
			}
			continue
		}
		over := false
		select {
		case <-w.C:
		case <-timer.C:
			over = true
		case <-ctx.Done():
			over = true
		case <-m.driver.Tenure().Context().Done():
			over = true
		}
		m.driver.Unwatch(w)
		if over {
			return &apiv1.MoveResponse{WaitsFor: m.waitsFor(e, owner, there), Placement: placementMessage(m.id, e, owner), Read: s.proof(ctx, v)}, nil
		}
	}
}

// place gives the identity an owner, the one that it is on its way to if that is possible still. It stays absent when the move is over: all candidates
// failed, somebody has removed it, or the member has ended.
func (m *moving) place(ctx context.Context, v *snapshot.View) error {
	if failures := m.driver.Failures(m.id); m.epoch != 0 && len(failures) > 0 {
		return noEligible(v, m.id, failures)
	}
	if m.going(v) {
		m.command.Body = m.next()
		err := m.propose(ctx)
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonNotPlaced {
			return err
		}
	}
	return fail(apiv1.ReasonEpochMismatch, identityData(m.id), "%v was on its way to %s; that is over, and it is not placed any more", m.id, m.to)
}

// next is the only Place that a move makes. The state machine looks whether the move still goes on: whatever was seen here may be old when the command
// is carried out, and somebody may have removed the identity by then.
func (m *moving) next() *fsm.Place { return &fsm.Place{Identity: m.id, Moving: m.to} }

func (m *moving) waitsFor(e placement.Entry, owner *placement.Member, there bool) string {
	if there {
		return fmt.Sprintf("%s to confirm", owner.ID)
	}
	return m.tenured.waitsFor(e, owner)
}
