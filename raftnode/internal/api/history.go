package api

import (
	"context"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/events"
	"github.com/berth/berth/snapshot"
)

// History returns the events of an identity that this server retains, including every write
// acknowledged before the call.
func (s *Server) History(ctx context.Context, req *apiv1.HistoryRequest) (*apiv1.HistoryResponse, error) {
	id, err := apimsg.IdentityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	v, err := s.ReadView(ctx)
	if err != nil {
		return nil, s.ReadError(ctx, err)
	}
	g, err := s.RequireGroup()
	if err != nil {
		return nil, err
	}
	h := g.Events().History(id, apimsg.PageSize(req.Limit, apimsg.PageDefault), v.Index)
	resp := &apiv1.HistoryResponse{AfterIndex: h.After, More: h.More, Read: s.ReadInfo(ctx, v)}
	for i := range h.Events {
		resp.Events = append(resp.Events, eventMessage(&h.Events[i]))
	}
	return resp, nil
}

func eventMessage(e *events.Event) *apiv1.PlacementEvent {
	out := &apiv1.PlacementEvent{
		Index: e.Index, Time: apimsg.Timestamp(e.Time), Type: eventType(e.Type), Kind: e.Identity.Kind, Key: e.Identity.Key,
		Member: string(e.Member), Incarnation: uint64(e.Incarnation), Epoch: uint64(e.Epoch), Cause: e.Cause.String(), Caller: e.Caller,
	}
	if e.Request != (snapshot.RequestID{}) {
		out.RequestId = ulid.ULID(e.Request).String()
	}
	switch e.Type {
	case events.Placed:
		out.Reason = e.Reason.String()
	case events.Failed:
		out.Failure = e.Failure.String()
	case events.Removed:
		if e.Failure != (placement.Failure{}) {
			out.Failure = e.Failure.String()
		}
	}
	return out
}

func eventType(t events.Type) apiv1.PlacementEvent_Type {
	switch t {
	case events.Placed:
		return apiv1.PlacementEvent_PLACED
	case events.Settled:
		return apiv1.PlacementEvent_SETTLED
	case events.Failed:
		return apiv1.PlacementEvent_FAILED
	case events.Stopping:
		return apiv1.PlacementEvent_STOPPING
	case events.Removed:
		return apiv1.PlacementEvent_REMOVED
	}
	return apiv1.PlacementEvent_UNSPECIFIED
}
