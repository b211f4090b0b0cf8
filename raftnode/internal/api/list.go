package api

import (
	"context"

	"github.com/zeebo/xxh3"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/forward"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// listScanMax is how many records one call scans, which takes about 4 ms. Without a limit, a filter
// that matches nothing would occupy a CPU for a scan of the whole index. A lower limit would add
// per-call overhead.
const listScanMax = 100_000

// List returns a page of placements. All pages of a list come from the view of its first page.
func (s *Server) List(ctx context.Context, req *apiv1.ListRequest) (*apiv1.ListResponse, error) {
	size, filter, err := parseListRequest(req)
	if err != nil {
		return nil, err
	}
	if holder := tokenServer(req.PageToken); holder != "" && holder != s.Backend.Self().Name {
		return s.forwardList(ctx, holder, req)
	}
	c, err := s.openList(ctx, req, filterHash(&filter, serving.IsStale(req)))
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListResponse{Read: s.QueryInfo(ctx, req, c.view)}
	if g := s.Backend.Group(); g != nil && req.Unsettled {
		resp.Hold = holdMessage(g, g.View())
	}
	caller := access.CallerOf(ctx)
	next, complete := c.view.Scan(filter, c.at, listScanMax, func(p snapshot.Placement) bool {
		if !caller.MayUse(p.Identity.Kind) {
			return true
		}
		if len(resp.Placements) == size {
			return false
		}
		m := apimsg.Placement(p.Identity, p.Entry, p.Owner)
		if req.Unsettled {
			m.Since = placementTime(c.view, p.Entry)
		}
		resp.Placements = append(resp.Placements, m)
		return true
	})
	if complete {
		s.pins.markFinished(c.pin)
		return resp, nil
	}
	if req.CountMore {
		_, counted := c.view.Scan(filter, next, listScanMax, func(p snapshot.Placement) bool {
			if caller.MayUse(p.Identity.Kind) {
				resp.More++
			}
			return true
		})
		resp.MoreAtLeast = !counted
	}
	c.at = next
	if resp.NextPageToken, err = s.pins.keep(s.Backend.Self().Name, c); err != nil {
		return nil, err
	}
	return resp, nil
}

// placementTime returns when the owner was chosen or the placement was removed, or nil if that is
// unknown.
func placementTime(v *snapshot.View, e placement.Entry) *timestamppb.Timestamp {
	index := e.Removed
	if e.Phase != placement.Tombstone {
		var ok bool
		index, ok = v.Cluster.IndexOf(e.Epoch)
		if !ok {
			return nil
		}
	}
	_, to := v.When(index)
	return apimsg.Timestamp(to)
}

// parseListRequest validates a request and returns its page size and filter.
func parseListRequest(req *apiv1.ListRequest) (size int, f snapshot.Filter, err error) {
	size = apimsg.PageSize(req.PageSize, apimsg.PageDefault)
	if req.Phase < apiv1.Placement_UNSPECIFIED || req.Phase > apiv1.Placement_TOMBSTONE || req.Phase == apiv1.Placement_ABSENT {
		return 0, f, apimsg.Invalid("invalid phase %d: must be PENDING, SETTLED or TOMBSTONE", req.Phase)
	}
	if len(req.Prefix) > placement.KeyBytesMax {
		return 0, f, apimsg.Invalid("invalid prefix: it has %d bytes, but a key has at most %d", len(req.Prefix), placement.KeyBytesMax)
	}
	f = snapshot.Filter{Kind: req.Kind, Prefix: req.Prefix, Member: placement.MemberID(req.Member), Unsettled: req.Unsettled}
	if req.Phase != apiv1.Placement_UNSPECIFIED {
		f.Phase = placement.Phase(req.Phase - apiv1.Placement_ABSENT)
	}
	return size, f, nil
}

// filterHash returns a hash that ties a page token to its filter. It also keeps a linearizable list
// from continuing a stale one.
func filterHash(f *snapshot.Filter, stale bool) uint32 {
	h := xxh3.New()
	for _, text := range []string{f.Kind, f.Prefix, string(f.Member)} {
		_, _ = h.WriteString(text + "\x00") // never fails; no name contains the separator
	}
	flags := []byte{byte(f.Phase), 0}
	if f.Unsettled {
		flags[1] = 1
	}
	if stale {
		flags[1] |= 2
	}
	_, _ = h.Write(flags)
	return uint32(h.Sum64())
}

// cursor is the position of a list in its view.
type cursor struct {
	pin    uint64
	view   *snapshot.View
	at     snapshot.Cursor
	filter uint32 // see filterHash
}

func (s *Server) openList(ctx context.Context, req *apiv1.ListRequest, filter uint32) (cursor, error) {
	if req.PageToken == "" {
		v, err := s.QueryView(ctx, req)
		if err != nil {
			return cursor{}, err
		}
		return cursor{view: v, filter: filter}, nil
	}
	c, err := s.pins.find(req.PageToken)
	if err != nil {
		return cursor{}, err
	}
	if c.filter != filter {
		return cursor{}, apimsg.Invalid("invalid page token: it belongs to a list with different filters")
	}
	return c, nil
}

// forwardList forwards a page request to the server that pins the list's view.
func (s *Server) forwardList(ctx context.Context, holder string, req *apiv1.ListRequest) (*apiv1.ListResponse, error) {
	gone := func(why string) error {
		return apimsg.Errorf(apiv1.ReasonIndexCompacted, map[string]string{"server": holder},
			"cannot continue the list: it is pinned on %s, which %s; restart from the first page", holder, why)
	}
	if serving.ForwardedBy(ctx) != "" {
		return nil, gone("is not this server")
	}
	conn, err := s.Backend.Peer(holder)
	if err != nil {
		return nil, gone("cannot be reached: " + err.Error())
	}
	resp, _, err := forward.Invoke(ctx, s.Base, holder, conn, apiv1.Placements_List_FullMethodName, req)
	if err != nil {
		if r, _, _ := apiv1.ReasonOf(err); r == "" && ctx.Err() == nil {
			return nil, gone("does not respond: " + status.Convert(err).Message())
		}
		return nil, err
	}
	return resp.(*apiv1.ListResponse), nil
}
