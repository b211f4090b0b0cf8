package api

import (
	"cmp"
	"context"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/admission"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/serving"
	"github.com/berth/berth/snapshot"
)

// nearOf validates the hint about where a request comes from.
func nearOf(n *apiv1.Near) (placement.Near, error) {
	near := placement.Near{Member: placement.MemberID(n.GetMember()), Label: placement.Label{Name: n.GetLabel(), Value: n.GetValue()}}
	if err := near.Validate(); err != nil {
		return near, apimsg.Invalid("near: %v", err)
	}
	return near, nil
}

// newPlaceOp validates a request.
func (s *Server) newPlaceOp(req *apiv1.PlaceRequest) (p placeOp, err error) {
	p.server, p.keep = s, keepStateOf(req.Keep)
	p.createdEpoch = placement.Epoch(req.CreatedEpoch)
	if p.id, err = apimsg.IdentityOf(req.Kind, req.Key); err != nil {
		return p, err
	}
	if p.near, err = nearOf(req.Near); err != nil {
		return p, err
	}
	p.command, err = apimsg.RequestOf(req.Retry)
	p.command.Body = &fsm.Place{Identity: p.id, Near: p.near, Keep: req.Keep}
	return p, err
}

// Place assigns an owner to an identity and waits until the placement is settled.
func (s *Server) Place(ctx context.Context, req *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	p, err := s.newPlaceOp(req)
	if err != nil {
		return nil, err
	}
	if p.Leader, err = s.RequireLeader(); err != nil {
		return nil, err
	}
	if err := allowKeep(ctx, p.Leader, req.Keep); err != nil {
		return nil, err
	}
	admitted, err := s.admission.Admit(ctx, p.Leader, &p.command)
	if err != nil {
		return nil, err
	}
	defer admitted.Done()
	if err := admission.QuotaOf(p.Leader).Check(p.id, p.command.Again); err != nil {
		return nil, err
	}
	if err := p.propose(ctx); err != nil {
		return nil, err
	}
	admitted.Committed(ctx)
	return p.finish(ctx)
}

// finish waits until the placement is settled and returns the response.
func (p *placeOp) finish(ctx context.Context) (*apiv1.PlaceResponse, error) {
	within, span := p.server.StartSpan(ctx, "settle")
	o, err := p.settle(within)
	serving.EndSpan(span, err)
	if err != nil {
		return nil, p.markKept(err)
	}
	return &apiv1.PlaceResponse{
		Placement: apimsg.Placement(p.id, o.entry, o.owner), Created: p.created(o.entry), Kept: p.keep == keepRecorded, Read: p.server.ReadInfo(ctx, o.view),
	}, nil
}

// looksUpFirst reports whether req may be served as a lookup.
func looksUpFirst(req *apiv1.PlaceRequest) bool {
	return req.GetLookupFirst() && !req.Keep && !req.Retry.GetAgain()
}

// lookUpFirst serves req as a lookup, if it asks for that and its identity is settled. Otherwise it
// returns neither a response nor an error.
func (s *Server) lookUpFirst(ctx context.Context, req *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	id := placement.Identity{Kind: req.Kind, Key: req.Key}
	if !looksUpFirst(req) || id.Validate() != nil {
		return nil, nil
	}
	var e placement.Entry
	var owner *placement.Member
	read, err := s.read(ctx, readOptions{level: apiv1.Level_LEASED}, func(v *snapshot.View) bool {
		e, owner = v.Lookup(id)
		return true // if it is not settled, the leader decides (rule H3)
	})
	if err != nil || e.Phase != placement.Settled {
		return nil, err
	}
	return &apiv1.PlaceResponse{Placement: apimsg.Placement(id, e, owner), Read: s.lookupReadInfo(ctx, read)}, nil
}

// BatchPlace places identities and waits for all of them.
func (s *Server) BatchPlace(ctx context.Context, req *apiv1.BatchPlaceRequest) (*apiv1.BatchPlaceResponse, error) {
	if len(req.Identities) > apiv1.BatchMax {
		return nil, apimsg.Invalid("%d identities, at most %d are allowed in one batch", len(req.Identities), apiv1.BatchMax)
	}
	near, err := nearOf(req.Near)
	if err != nil {
		return nil, err
	}
	base, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := allowKeep(ctx, t, req.Keep); err != nil {
		return nil, err
	}
	if base.Caller, err = t.CommandCaller(ctx); err != nil {
		return nil, apimsg.OutcomeError(err)
	}
	ops, toAdmit := make([]placeOp, len(req.Identities)), make([]*fsm.Command, len(req.Identities))
	for i, x := range req.Identities {
		id := placement.Identity{Kind: x.GetKind(), Key: x.GetKey()}
		ops[i] = placeOp{Leader: t, server: s, id: id, near: near, keep: keepStateOf(req.Keep), command: base}
		toAdmit[i] = &ops[i].command
		ops[i].command.Request = apimsg.ItemRequest(base.Request, i)
		ops[i].command.Body = &fsm.Place{Identity: id, Near: near, Keep: req.Keep}
	}
	admitted, err := s.admission.Admit(ctx, t, toAdmit...)
	if err != nil {
		return nil, err
	}
	defer admitted.Done()
	quota := admission.QuotaOf(t)
	results, commands := make([]*apiv1.PlaceResult, len(ops)), make([]fsm.Command, 0, len(ops))
	for i := range ops {
		if err := ops[i].checkItem(quota); err != nil {
			results[i] = &apiv1.PlaceResult{Error: apimsg.ItemError(err)}
			continue
		}
		commands = append(commands, ops[i].command)
	}
	outcomes := proposePlaces(ctx, t, commands)
	admitted.Committed(ctx)
	within, span := s.StartSpan(ctx, "settle")
	defer serving.EndSpan(span, nil)
	for i := range ops {
		if results[i] != nil {
			continue
		}
		if results[i], err = ops[i].finishItem(within, &outcomes[0]); err != nil {
			return nil, err
		}
		outcomes = outcomes[1:]
	}
	return &apiv1.BatchPlaceResponse{Results: results, Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// checkItem validates one item of a batch.
func (p *placeOp) checkItem(quota admission.Quota) error {
	if _, err := apimsg.IdentityOf(p.id.Kind, p.id.Key); err != nil {
		return err
	}
	return cmp.Or(p.checkOutage(), quota.Check(p.id, p.command.Again))
}

// finishItem waits for one item of a batch. It returns an error if the whole batch must be retried.
// That is safe, because each item has its own request ID.
func (p *placeOp) finishItem(ctx context.Context, outcome *group.Outcome) (*apiv1.PlaceResult, error) {
	var o observation
	err := p.handleResult(outcome.Result, outcome.Err)
	if err == nil {
		if o, err = p.settle(ctx); err != nil {
			err = p.markKept(err)
		}
	}
	switch {
	case err == nil:
		return &apiv1.PlaceResult{Placement: apimsg.Placement(p.id, o.entry, o.owner), Created: p.created(o.entry), Kept: p.keep == keepRecorded, Index: o.view.Index}, nil
	case retryableAtNextLeader(err) && ctx.Err() == nil:
		return nil, apimsg.Errorf(apiv1.ReasonOutcomeUnknown, nil, "outcome unknown for %v and possibly other identities: %s", p.id, status.Convert(err).Message())
	}
	return &apiv1.PlaceResult{Error: apimsg.ItemError(err)}, nil
}

// retryableAtNextLeader reports whether the next leader may have a definite result.
func retryableAtNextLeader(err error) bool {
	r, data, _ := apiv1.ReasonOf(err)
	return r == apiv1.ReasonNoLeader || r == apiv1.ReasonOutcomeUnknown && data[rpcinfo.ForgottenKey] == ""
}
