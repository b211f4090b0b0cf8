package api

import (
	"context"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// History returns the events of an identity that this server retains, including every write
// acknowledged before the call.
func (s *Server) History(ctx context.Context, req *apiv1.HistoryRequest) (*apiv1.HistoryResponse, error) {
	id, err := apimsg.IdentityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	if s.Saved != nil {
		return nil, apimsg.Invalid("a snapshot has no history of events; berth snapshot diff compares two snapshots")
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	g, err := s.RequireGroup()
	if err != nil {
		return nil, err
	}
	limit := apimsg.PageSize(req.Limit, apimsg.PageDefault)
	h := g.Events().History(id, limit, v.Index)
	resp := &apiv1.HistoryResponse{AfterIndex: h.After, More: h.More, Read: s.QueryInfo(ctx, req, v)}
	for i := range h.Events {
		resp.Events = append(resp.Events, apimsg.PlacementEvent(&h.Events[i]))
	}
	if req.FromDisk && s.Stops != nil && !h.More {
		if err := s.Stops.Extend(ctx, resp, id, limit); err != nil {
			return nil, apimsg.AsStatus(err)
		}
	}
	return resp, nil
}
