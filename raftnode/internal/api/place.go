package api

import (
	"cmp"
	"context"
	"sync"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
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

// newPlaceOp returns the operation for a request. Its field invalid is set if the request is.
func (s *Server) newPlaceOp(req *apiv1.PlaceRequest) placeOp {
	near, badNear := nearOf(req.Near)
	base, badRetry := apimsg.RequestOf(req.Retry)
	p := s.newPlaceItem(req.Kind, req.Key, near, req.Keep, base)
	p.createdEpoch, p.invalid = placement.Epoch(req.CreatedEpoch), cmp.Or(p.invalid, badNear, badRetry)
	if req.On != 0 {
		p.pin(placement.Incarnation(req.On))
	}
	return p
}

// newPlaceItem returns the operation for one identity. command has the fields that deduplicate it.
func (s *Server) newPlaceItem(kind, key string, near placement.Near, keep bool, command fsm.Command) placeOp {
	id, err := apimsg.IdentityOf(kind, key)
	command.Body = &fsm.Place{Identity: id, Near: near, Keep: keep}
	return placeOp{server: s, id: id, near: near, keep: keepStateOf(keep), command: command, invalid: err}
}

// Place assigns an owner to an identity and waits until the placement is settled.
func (s *Server) Place(ctx context.Context, req *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	ops := []placeOp{s.newPlaceOp(req)}
	if err := ops[0].invalid; err != nil {
		return nil, err
	}
	results, err := s.placeAndWait(ctx, ops, req.Keep)
	if err != nil {
		return nil, err
	}
	return ops[0].response(ctx, &results[0])
}

// placeResult is how an operation ended.
type placeResult struct {
	observation
	err error
}

// finish takes the remaining steps of a detached operation.
func (p *placeOp) finish(ctx context.Context) placeResult {
	o, err := p.settle(ctx)
	if err != nil {
		err = p.markKept(err)
	}
	return placeResult{o, err}
}

func (p *placeOp) response(ctx context.Context, r *placeResult) (*apiv1.PlaceResponse, error) {
	if r.err != nil {
		return nil, r.err
	}
	return &apiv1.PlaceResponse{
		Placement: apimsg.Placement(p.id, r.entry, r.owner),
		Created:   p.created(r.entry),
		Kept:      p.keep == keepRecorded,
		Read:      p.server.ReadInfo(ctx, r.view),
	}, nil
}

// placeAndWait runs the operations of a unary call, and returns their results in order.
func (s *Server) placeAndWait(ctx context.Context, ops []placeOp, keep bool) ([]placeResult, error) {
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := allowKeep(ctx, t, keep); err != nil {
		return nil, err
	}
	if len(ops) == 1 && ops[0].on != 0 { // a batch cannot name an owner
		if err := t.RequireLevel(ctx, fsm.PinLevel, fsm.PinFeature); err != nil {
			return nil, err
		}
	}
	sink := &unaryPlaces{ctx: ctx, ops: ops, results: make([]placeResult, len(ops))}
	err = (&placeRun{Leader: t, server: s, ops: ops, sink: sink, whole: true}).run(ctx)
	sink.detached.Wait()
	return sink.results, err
}

// unaryPlaces is the [placeSink] of a unary call.
type unaryPlaces struct {
	ctx      context.Context
	ops      []placeOp
	results  []placeResult
	detached sync.WaitGroup
}

func (u *unaryPlaces) canceled(int) bool            { return false } // the proposal checks the context
func (u *unaryPlaces) settled(i int, o observation) { u.results[i].observation = o }
func (u *unaryPlaces) failed(i int, err error)      { u.results[i].err = err }
func (u *unaryPlaces) flush(*snapshot.View)         {}

func (u *unaryPlaces) detach(i int) {
	u.detached.Go(func() { u.results[i] = u.ops[i].finish(u.ctx) })
}

// lookUpFirst serves req as a lookup, if it asks for that and its identity is settled. Otherwise it
// returns neither a response nor an error.
func (s *Server) lookUpFirst(ctx context.Context, req *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	id := placement.Identity{Kind: req.Kind, Key: req.Key}
	if !apimsg.LooksUpFirst(req) || id.Validate() != nil {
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
	ops := make([]placeOp, len(req.Identities))
	for i, x := range req.Identities {
		ops[i] = s.newPlaceItem(x.GetKind(), x.GetKey(), near, req.Keep, base)
		ops[i].command.Request = apimsg.ItemRequest(base.Request, i)
	}
	results, err := s.placeAndWait(ctx, ops, req.Keep)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.BatchPlaceResponse{Read: s.ReadInfo(ctx, s.Backend.Group().View())}
	settled := apimsg.SettledResults{Room: len(ops)}
	for i := range results {
		switch p, r := &ops[i], &results[i]; {
		case r.err == nil && req.Compact && !req.Keep:
			settled.Add(uint64(i), r.entry, r.owner, p.created(r.entry))
			settled.Message.Indexes = append(settled.Message.Indexes, r.view.Index)
		case r.err == nil:
			resp.Results = append(resp.Results, &apiv1.PlaceResult{
				Placement: apimsg.Placement(p.id, r.entry, r.owner),
				Created:   p.created(r.entry),
				Kept:      p.keep == keepRecorded,
				Index:     r.view.Index,
			})
		case retryableAtNextLeader(r.err) && ctx.Err() == nil:
			// Retrying the whole batch is safe, because each item has its own request ID.
			return nil, apimsg.Errorf(apiv1.ReasonOutcomeUnknown, nil,
				"outcome unknown for %v and possibly other identities: %s", p.id, status.Convert(r.err).Message())
		default:
			resp.Results = append(resp.Results, &apiv1.PlaceResult{Error: apimsg.ItemError(r.err)})
		}
	}
	resp.Settled = settled.Message
	return resp, nil
}

// retryableAtNextLeader reports whether the next leader may have a definite result.
func retryableAtNextLeader(err error) bool {
	r, data, _ := apiv1.ReasonOf(err)
	return r == apiv1.ReasonNoLeader || (r == apiv1.ReasonOutcomeUnknown && data[rpcinfo.ForgottenKey] == "")
}
