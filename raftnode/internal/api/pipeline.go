package api

import (
	"context"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/pipeline"
	"github.com/berth/berth/snapshot"
)

// RegisterPipeline adds the Pipeline service to a gRPC server for clients. Its calls bypass the
// unary interceptors, so guard is there to audit them, and observe to count them.
func (s *Server) RegisterPipeline(to grpc.ServiceRegistrar, guard *access.Guard, observe pipeline.Observer) {
	pipeline.Register(to, pipeline.Config{
		Server:  s.Base,
		Handler: pipelineHandler{s, guard},
		Memory:  &s.memory,
		Guard:   guard,
		Observe: observe,
	})
}

// pipelineHandler implements [pipeline.Handler].
type pipelineHandler struct {
	server *Server
	guard  *access.Guard
}

func (h pipelineHandler) LookUpLeased(ctx context.Context, found []snapshot.Placement) *apiv1.Read {
	v, l, now := h.server.Backend.Leased()
	if l == nil {
		return nil
	}
	v.LookupBatch(found)
	return h.server.lookupReadInfo(ctx, readResult{view: v, level: apiv1.Level_LEASED, lease: l, now: now})
}

func (h pipelineHandler) Route(ctx context.Context, method string, request any) (any, error) {
	return h.server.route(ctx, method, request, h.Handle)
}

func (h pipelineHandler) Handle(ctx context.Context, request any) (any, error) {
	switch req := request.(type) {
	case *apiv1.LookupRequest:
		return h.server.Lookup(ctx, req)
	case *apiv1.PlaceRequest:
		return h.server.Place(ctx, req)
	case *apiv1.RemoveRequest:
		return h.server.Remove(ctx, req)
	case *apiv1.AcquireLockRequest:
		return h.guard.Audit(ctx, apiv1.Locks_AcquireLock_FullMethodName, req, func(ctx context.Context, _ any) (any, error) {
			return h.server.locks.AcquireLock(ctx, req)
		})
	case *apiv1.ReleaseLockRequest:
		return h.guard.Audit(ctx, apiv1.Locks_ReleaseLock_FullMethodName, req, func(ctx context.Context, _ any) (any, error) {
			return h.server.locks.ReleaseLock(ctx, req)
		})
	}
	return nil, apimsg.Errorf(apiv1.ReasonInternal, nil, "a pipeline cannot carry a %T", request)
}

func (h pipelineHandler) HandleBatch(ctx context.Context, b *pipeline.Batch) {
	if b.Method == apiv1.Placements_Lookup_FullMethodName {
		h.server.lookUpBatch(ctx, b)
		return
	}
	t, err := h.server.RequireLeader()
	switch {
	case err != nil:
		b.DetachAll() // each is forwarded
	case b.Method == apiv1.Placements_Place_FullMethodName:
		ops := make([]placeOp, len(b.Calls))
		for i, c := range b.Calls {
			ops[i] = h.server.newPlaceOp(c.Message.Place)
		}
		_ = (&placeRun{Leader: t, server: h.server, ops: ops, sink: &pipelinePlaces{b, ops}}).run(ctx) // it reports every error to the sink
	case b.Method == apiv1.Placements_Remove_FullMethodName:
		(&removeBatch{Batch: b, Leader: t, server: h.server}).run(ctx)
	default:
		(&lockBatch{Batch: b, Leader: t, locks: &h.server.locks}).run(ctx)
	}
}

// pipelinePlaces is the [placeSink] of a batch of Place calls.
type pipelinePlaces struct {
	batch *pipeline.Batch
	ops   []placeOp
}

func (p *pipelinePlaces) canceled(i int) bool     { return p.batch.Calls[i].Canceled() }
func (p *pipelinePlaces) failed(i int, err error) { p.batch.Fail(p.batch.Calls[i], err) }
func (p *pipelinePlaces) flush(v *snapshot.View)  { p.batch.Flush(v) }

func (p *pipelinePlaces) settled(i int, o observation) {
	p.batch.Settled(p.batch.Calls[i], o.entry, o.owner, p.ops[i].created(o.entry))
}

func (p *pipelinePlaces) detach(i int) {
	op := p.ops[i] // a copy, so that a slow call does not retain the others
	p.batch.Detach(p.batch.Calls[i], func(ctx context.Context) (any, error) { return op.response(ctx, new(op.finish(ctx))) })
}
