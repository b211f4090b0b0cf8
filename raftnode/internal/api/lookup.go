package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// Lookup returns the placement of an identity at the requested consistency level.
func (s *Server) Lookup(ctx context.Context, req *apiv1.LookupRequest) (*apiv1.LookupResponse, error) {
	id, err := apimsg.IdentityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	q, err := readOptionsOf(req)
	if err != nil {
		return nil, err
	}
	q.explain = req.Explain
	var e placement.Entry
	var owner *placement.Member
	a, err := s.read(ctx, q, func(v *snapshot.View) bool {
		e, owner = v.Lookup(id)
		return e.Phase == placement.Settled
	})
	if err != nil {
		return nil, err
	}
	if req.Explain {
		return &apiv1.LookupResponse{
			Placement:   apimsg.Placement(id, e, owner),
			Read:        s.lookupReadInfo(ctx, a),
			Explanation: s.explain(a.view, id),
		}, nil
	}
	if err := s.requireSettled(a.view, id, e, owner); err != nil {
		return nil, markStale(err, req, a.view)
	}
	return &apiv1.LookupResponse{Placement: apimsg.Placement(id, e, owner), Read: s.lookupReadInfo(ctx, a)}, nil
}

// requireSettled returns nil if e is settled, and otherwise the error for its phase.
func (s *Server) requireSettled(v *snapshot.View, id placement.Identity, e placement.Entry, owner *placement.Member) error {
	switch e.Phase {
	case placement.Settled:
		return nil
	case placement.Pending:
		return s.pendingError(v, id, e, owner, "")
	case placement.Tombstone:
		return apimsg.Unsettled(id, e, "", time.Time{}, "its removal is not yet visible on all servers")
	}
	return apimsg.NotPlaced(id)
}

// pendingError returns the error for an identity whose owner has not confirmed. It names the owner
// and when it was chosen. more is appended to the message.
func (s *Server) pendingError(v *snapshot.View, id placement.Identity, e placement.Entry, owner *placement.Member, more string) error {
	at, ago := s.chosenAt(v, id, e), ""
	if !at.IsZero() {
		ago = fmt.Sprintf(" %v ago", max(0, time.Since(at)).Round(time.Millisecond))
	}
	return apimsg.Unsettled(id, e, owner.ID, at, fmt.Sprintf("%s was chosen%s and has not confirmed yet%s", owner.ID, ago, more))
}

// chosenAt returns when the owner of e was chosen, by the clock of the leader at that time, or the
// zero time if that is unknown. The result is exact to the millisecond if this server retains the
// event. Otherwise it is up to a second late, or more for an old placement.
func (s *Server) chosenAt(v *snapshot.View, id placement.Identity, e placement.Entry) time.Time {
	if g := s.Backend.Group(); g != nil {
		for _, event := range g.Events().History(id, 2, v.Index).Events {
			if event.Type == events.Placed && event.Epoch == e.Epoch {
				return apimsg.Time(event.Time)
			}
		}
	}
	if at := placementTime(v, e); at != nil {
		return at.AsTime()
	}
	return time.Time{}
}

// BatchLookup looks up several identities in one view.
func (s *Server) BatchLookup(ctx context.Context, req *apiv1.BatchLookupRequest) (*apiv1.BatchLookupResponse, error) {
	if len(req.Identities) > apiv1.BatchMax {
		return nil, apimsg.Invalid("%d identities, at most %d are allowed in one batch", len(req.Identities), apiv1.BatchMax)
	}
	q, err := readOptionsOf(req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.BatchLookupResponse{Results: make([]*apiv1.LookupResult, len(req.Identities))}
	found := make([]snapshot.Placement, len(req.Identities))
	for i, x := range req.Identities {
		id, err := apimsg.IdentityOf(x.GetKind(), x.GetKey())
		if err != nil {
			resp.Results[i] = &apiv1.LookupResult{Error: apimsg.ItemError(err)}
			continue
		}
		found[i].Identity = id
	}
	a, err := s.read(ctx, q, func(v *snapshot.View) bool {
		v.LookupBatch(found)
		return req.SettledOnly || !slices.ContainsFunc(found, func(p snapshot.Placement) bool {
			return p.Identity.Kind != "" && p.Entry.Phase != placement.Settled
		})
	})
	if err != nil {
		return nil, err
	}
	resp.Read = s.lookupReadInfo(ctx, a)
	for i := range found {
		if resp.Results[i] == nil {
			resp.Results[i] = s.lookupItem(a, &found[i])
		}
	}
	return resp, nil
}

func (s *Server) lookupItem(a readResult, p *snapshot.Placement) *apiv1.LookupResult {
	if p.Entry.Phase != placement.Settled && a.level == apiv1.Level_LEASED {
		err := apimsg.Errorf(apiv1.ReasonUnsettled, apimsg.IdentityData(p.Identity),
			"%v is not settled on %s, and the leader was not queried", p.Identity, s.Backend.Self().Name)
		return &apiv1.LookupResult{Error: apimsg.ItemError(err)}
	}
	if p.Entry.Phase == placement.Absent {
		return &apiv1.LookupResult{Error: apimsg.NotPlacedItem(p.Identity)}
	}
	if err := s.requireSettled(a.view, p.Identity, p.Entry, p.Owner); err != nil {
		return &apiv1.LookupResult{Error: apimsg.ItemError(err)}
	}
	return &apiv1.LookupResult{Placement: apimsg.Placement(p.Identity, p.Entry, p.Owner)}
}
