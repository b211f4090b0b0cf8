package api

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/internal/tally"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// Count returns the number of placements that List would return, in total and by group.
func (s *Server) Count(ctx context.Context, req *apiv1.CountRequest) (*apiv1.CountResponse, error) {
	// The filter has no member, because tally needs the counts of all members.
	_, filter, err := parseListRequest(&apiv1.ListRequest{Kind: req.Kind, Phase: req.Phase, Prefix: req.Prefix, Unsettled: req.Unsettled})
	if err != nil {
		return nil, err
	}
	by, err := tally.ParseGrouping(req.By)
	if err != nil {
		return nil, apimsg.Invalid("invalid by: %v", err)
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	counts, err := s.countPlacements(ctx, v, filter, by)
	if err != nil {
		return nil, err
	}
	caller := access.CallerOf(ctx)
	selects := func(kind string) bool { return caller.MayUse(kind) && (req.Kind == "" || req.Kind == kind) }
	resp, err := by.Count(req, tallyInput(v, counts, by, selects))
	if err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	resp.Read = s.QueryInfo(ctx, req, v)
	return resp, nil
}

// countScansMax is how many counts may scan at once. They take turns, so together they use one CPU.
const countScansMax = 16

// countScans limits the counts that scan. Each holds a view, and so retains memory.
type countScans struct {
	running atomic.Int32
	turn    sync.Mutex
}

// countPlacements returns the view's counters if they suffice, and scans it otherwise. The result may
// include other kinds than that of f.
func (s *Server) countPlacements(
	ctx context.Context, v *snapshot.View, f snapshot.Filter, by tally.Grouping,
) (map[snapshot.CountKey]uint32, error) {
	needsPhases := f.Phase != placement.Absent || f.Unsettled || by.Has(tally.Phase)
	if f.Prefix == "" && !needsPhases {
		if counts, ok := v.Counters(); ok {
			return counts, nil
		}
	}
	defer s.scans.running.Add(-1)
	if s.scans.running.Add(1) > countScansMax {
		return nil, apimsg.Errorf(apiv1.ReasonOverloaded, nil, "%d counts are scanning the placements already", countScansMax)
	}
	counts := map[snapshot.CountKey]uint32{}
	for at, done := snapshot.Cursor(0), false; !done; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s.scans.turn.Lock()
		at, done = v.ScanCounts(f, at, listScanMax, counts)
		s.scans.turn.Unlock()
	}
	return counts, nil
}

// tallyInput converts the counts of the selected kinds.
func tallyInput(v *snapshot.View, counts map[snapshot.CountKey]uint32, by tally.Grouping, selects func(kind string) bool) *tally.Input {
	in := &tally.Input{Counts: map[tally.Cell]uint32{}}
	for key, n := range counts {
		if !selects(key.Kind) {
			continue
		}
		cell := tally.Cell{Kind: key.Kind, Phase: apiv1.Placement_Phase(key.Phase) + apiv1.Placement_ABSENT}
		if key.Owner != nil {
			cell.Member, cell.Incarnation = string(key.Owner.ID), uint64(key.Owner.Incarnation)
		}
		in.Counts[cell] = n
	}
	if !by.ByOwner() {
		return in
	}
	for m, load := range v.Members() {
		in.Members = append(in.Members, apimsg.Member(m, load))
	}
	for kind := range v.Kinds() {
		if selects(kind) {
			in.Kinds = append(in.Kinds, apimsg.Kind(v, kind, 0))
		}
	}
	return in
}
