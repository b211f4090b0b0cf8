package agent

import (
	"context"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file connects package sweep to the States, for the sweeps that the service's code does not start. The State only
// reads pages and stores the mark. link_sweep.go has the visits.

// statePollInterval is how often the agent checks whether the service has opened a State that a restore concerns.
const statePollInterval = time.Second

// sweepAfterRestore starts the check of each kind that a restore of berth could have left without alarms.
func (r *run) sweepAfterRestore() {
	for _, kind := range r.table.Kinds {
		table := link.SweptTable{Server: r.links, Kind: kind}
		s := &sweep.Member{
			Kind: kind, Cluster: r.client.Conn().Cluster(), Marks: table,
			Incarnation: func() placement.Incarnation { return r.member.State().Incarnation },
			Available:   r.availableMembers,
			SweepPage:   func(ctx context.Context, after string) (sweep.Result, error) { return r.sweepPage(ctx, kind, after) },
			Info:        r.report.log.Info, Warn: r.report.log.Warn,
		}
		r.tasks.Go(func() {
			for !table.Exists() { // a service may open a State at any time
				if !ctxtime.Wait(r.tasksCtx, statePollInterval) {
					return
				}
			}
			s.AfterRestore(r.tasksCtx)
		})
	}
}

func (r *run) availableMembers(ctx context.Context) (available []placement.Incarnation, _ error) {
	members, err := r.client.Members(ctx, lookupclient.MemberFilter{Cordons: true})
	for _, m := range members {
		if m.State == placement.MemberLive && !m.Cordoned {
			available = append(available, m.Incarnation)
		}
	}
	return available, err
}

// sweepPage sweeps the page of a kind's rows that follows a key, or the first page. It returns
// [sweep.ErrUnsupported] if the service has no State for that.
func (r *run) sweepPage(ctx context.Context, kind, after string) (sweep.Result, error) {
	var state link.Hello
	scan := func(ctx context.Context) (page sweep.Page, err error) {
		page, state, err = link.SweptTable{Server: r.links, Kind: kind}.Scan(ctx, after)
		// This sweep migrates no row on purpose, so it needs no finished rollout. An owner that lacks a step or a job
		// can still set the alarm.
		state.Steps, state.Jobs = 0, nil
		return page, err
	}
	return sweep.WakeAll(ctx, scan, func(ctx context.Context, key string) error {
		return r.front.sendVisit(ctx, placement.Identity{Kind: kind, Key: key}, state)
	})
}
