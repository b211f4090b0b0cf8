package api

import (
	"cmp"
	"context"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/pastevents"
	"github.com/berth/berth/raftnode/internal/api/watch"
)

// eventsDefault is the limit of a ListEvents request that has none.
const eventsDefault = 1000

// ListEvents returns the past events of members, kinds and leaders that this server retains.
func (s *clusterService) ListEvents(ctx context.Context, req *apiv1.ListEventsRequest) (*apiv1.ListEventsResponse, error) {
	if s.Saved != nil {
		return nil, apimsg.Invalid("a snapshot has no events; berth snapshot diff compares two snapshots")
	}
	since := req.Since.AsDuration()
	if since < 0 {
		return nil, apimsg.Invalid("invalid since %v: must not be negative", since)
	}
	matches, err := watch.Matcher(&apiv1.WatchRequest{Kind: req.Kind, Member: req.Member, Types: req.Types}, access.CallerOf(ctx))
	if err != nil {
		return nil, err
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := s.pastEvents.List(pastevents.Query{
		Since: since, LastIndex: v.Index, Limit: cmp.Or(req.Limit, eventsDefault), Matches: matches, Member: req.Member, Kind: req.Kind,
	})
	resp.Cluster, resp.Read = v.Cluster.ID, s.QueryInfo(ctx, req, v)
	return resp, nil
}
