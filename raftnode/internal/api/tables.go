package api

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// This file has the calls of the service Kinds that concern the database table of a kind.

// GetKindTable returns the record of a kind's table. It needs no feature level, because a member must refuse the table of
// another cluster even if this cluster still waits for one of its first servers.
func (s *kindService) GetKindTable(ctx context.Context, req *apiv1.GetKindTableRequest) (*apiv1.KindTable, error) {
	if err := placement.ValidateKind(req.Kind); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	t, v, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	if v.Cluster.FeatureLevel < fsm.TableLevel { // a new cluster gets its level a moment after its first election
		t.AwaitRegistrations(ctx, fsm.TableLevel)
		v = t.Group.View()
	}
	return s.tableMessage(v, req.Kind), nil
}

// ReportKindTable records what a member has found in a kind's table.
func (s *kindService) ReportKindTable(ctx context.Context, req *apiv1.ReportKindTableRequest) (*apiv1.KindTable, error) {
	body := &fsm.ReportTable{Kind: req.Kind, ID: req.Id, Stamp: req.Stamp}
	if req.LostWrites {
		body.LostWritesAt = uint64(s.Now().UnixMilli())
	}
	return s.changeTable(ctx, req.Kind, fsm.Command{Body: body})
}

// AcceptKindTable lets the members of a kind start on another table.
func (s *kindService) AcceptKindTable(ctx context.Context, req *apiv1.AcceptKindTableRequest) (*apiv1.KindTable, error) {
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	command.Body = &fsm.AcceptTable{Kind: req.Kind, ID: req.Id}
	return s.changeTable(ctx, req.Kind, command)
}

func (s *kindService) changeTable(ctx context.Context, kind string, command fsm.Command) (*apiv1.KindTable, error) {
	if err := command.Body.Validate(); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := t.RequireLevel(ctx, fsm.TableLevel, fsm.TableFeature); err != nil {
		return nil, err
	}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if err := apimsg.VerdictError(placement.Identity{}, &r); err != nil {
		return nil, err
	}
	return s.tableMessage(t.Group.View(), kind), nil
}

func (s *kindService) tableMessage(v *snapshot.View, kind string) *apiv1.KindTable {
	t := v.KindTable(kind)
	return &apiv1.KindTable{
		Kind: kind, Id: t.ID, Accepted: t.IsAccepted, Stamp: t.Stamp,
		Development: s.Backend.Self().IsDevelopment, BelowLevel: v.Cluster.FeatureLevel < fsm.TableLevel,
	}
}
