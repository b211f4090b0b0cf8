package api

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// Move moves an identity to another member and waits briefly for the result: first for the old
// owner to release it, like Remove, then for the new owner to confirm, like Place.
func (s *Server) Move(ctx context.Context, req *apiv1.MoveRequest) (*apiv1.MoveResponse, error) {
	id, err := apimsg.IdentityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	wait, err := waitOf(req.Wait)
	if err != nil {
		return nil, err
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	command.Body = &fsm.Move{Identity: id, Epoch: placement.Epoch(req.Epoch), To: placement.MemberID(req.To)}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	m := moveOp{
		placeOp: placeOp{Leader: t, server: s, id: id, applied: r.Verdict == placement.Done},
		to:      placement.MemberID(req.To),
		from:    r.Entry.Epoch,
	}
	if err := m.checkResult(&r); err != nil {
		return nil, err
	}
	return m.await(ctx, s, wait)
}

// moveOp is the state of one Move call.
type moveOp struct {
	placeOp
	to   placement.MemberID
	from placement.Epoch // epoch of the old placement; zero if it has already ended
}

// checkResult returns an error unless the result of the Move command means that a move is in
// progress or done.
func (m *moveOp) checkResult(r *fsm.Result) error {
	v := m.Group.View()
	switch r.Verdict {
	case placement.Unsettled, placement.NotPlaced:
		if m.inProgress(v) {
			return nil // an earlier call started the move
		}
	case placement.Forgotten:
		if _, moves := v.Move(m.id); moves { // started by an earlier attempt, or redirected by another caller
			e, _ := v.Lookup(m.id)
			m.from = e.Epoch
			return nil
		}
	case placement.MemberUnknown:
		return apimsg.MemberUnknown(string(m.to))
	case placement.Blocked:
		return apimsg.IdentityBlocked(v, m.id)
	case placement.NotEligible:
		to, because := v.Roster.Find(m.to), "was excluded when the move was requested"
		if to != nil {
			because = apimsg.ExclusionReason(v, to, m.id.Kind)
		}
		data := apimsg.IdentityData(m.id)
		data["member."+string(m.to)] = because
		return apimsg.Errorf(apiv1.ReasonNoEligibleMember, data,
			"cannot move %v to %s: the member is not eligible: %s", m.id, m.to, because)
	}
	return apimsg.VerdictError(m.id, r)
}

// inProgress reports whether v has a move of the identity to the target. A move lasts until the
// identity is placed again.
func (m *moveOp) inProgress(v *snapshot.View) bool {
	move, ok := v.Move(m.id)
	return ok && move.To == m.to
}

// await waits until the identity has a new settled owner, and places it once it is absent.
func (m *moveOp) await(ctx context.Context, s *Server, wait time.Duration) (*apiv1.MoveResponse, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		w := m.Driver.Watches.Watch(m.id)
		v := m.Group.View()
		e, owner := v.Lookup(m.id)
		arrived := owner != nil && (e.Epoch != m.from || (owner.ID == m.to && !e.Draining))
		if e.Phase == placement.Settled && arrived {
			m.Driver.Watches.Unwatch(w)
			return &apiv1.MoveResponse{Done: true, Placement: apimsg.Placement(m.id, e, owner), Read: s.ReadInfo(ctx, v)}, nil
		}
		if m.applied && m.epoch == 0 && arrived && e.Phase == placement.Pending {
			m.epoch = e.Epoch // an earlier attempt of this request placed it
		}
		if e.Phase == placement.Absent {
			m.Driver.Watches.Unwatch(w)
			if err := m.place(ctx, v); err != nil {
				return nil, err
			}
			continue
		}
		timedOut := false
		select {
		case <-w.C:
		case <-timer.C:
			timedOut = true
		case <-ctx.Done():
			timedOut = true
		case <-m.Driver.Tenure().Context().Done():
			timedOut = true
		}
		m.Driver.Watches.Unwatch(w)
		if timedOut {
			return &apiv1.MoveResponse{
				WaitsFor:  m.waitsFor(e, owner, arrived),
				Placement: apimsg.Placement(m.id, e, owner),
				Read:      s.ReadInfo(ctx, v),
			}, nil
		}
	}
}

// place places the identity, on the target if that is still eligible. It returns an error and
// leaves the identity absent if the move has ended: all candidates failed, another caller removed
// the identity, or the target has ended.
func (m *moveOp) place(ctx context.Context, v *snapshot.View) error {
	if failures := m.Driver.Failures(m.id); m.epoch != 0 && len(failures) > 0 {
		return apimsg.NoEligible(v, m.id, failures)
	}
	if m.inProgress(v) {
		m.command.Body = m.placeCommand()
		err := m.propose(ctx)
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonNotPlaced {
			return err
		}
	}
	return apimsg.Errorf(apiv1.ReasonEpochMismatch, apimsg.IdentityData(m.id),
		"the move of %v to %s has ended, and the identity is no longer placed", m.id, m.to)
}

// placeCommand returns the only kind of Place command that a move proposes. The state machine
// checks that the move is still in progress, because another caller may remove the identity before
// the command is applied.
func (m *moveOp) placeCommand() *fsm.Place { return &fsm.Place{Identity: m.id, Moving: m.to} }

func (m *moveOp) waitsFor(e placement.Entry, owner *placement.Member, arrived bool) string {
	if arrived {
		return fmt.Sprintf("%s to confirm", owner.ID)
	}
	return removalWaitsFor(m.Leader, e, owner)
}
