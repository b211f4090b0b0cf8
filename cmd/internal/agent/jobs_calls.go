package agent

import (
	"context"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file is the agent's part in the command berth job. Package jobcalls serves the calls, and needs the service only
// to read rows, and to load a key.

// linkedTables implements [jobcalls.Table] with the States of the service.
type linkedTables struct{ run *run }

func (t linkedTables) Headers(ctx context.Context, kind, after string) (jobrow.HeaderPage, error) {
	return link.SweptTable{Server: t.run.links, Kind: kind}.Headers(ctx, link.Frame{Key: after})
}

func (t linkedTables) Header(ctx context.Context, id placement.Identity) (string, error) {
	page, err := link.SweptTable{Server: t.run.links, Kind: id.Kind}.Headers(ctx, link.Frame{Identity: id.String()})
	if err != nil || len(page.Headers) == 0 {
		return "", err
	}
	return page.Headers[0].Text, nil
}

func (t linkedTables) SweepPage(ctx context.Context, kind, after string) (sweep.Result, error) {
	return t.run.sweepPage(ctx, kind, after)
}

// loadForRepair makes the State load a key and report its entries. Behind the agent, an activation alone loads nothing.
func (r *run) loadForRepair(ctx context.Context, a *lookupclient.Activation) error {
	select {
	case <-r.joined:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	r.keys.ObserveAlarm(a) // lets the State's reports find the activation
	_, err := callJobs(ctx, r.links, a, link.Frame{Op: link.OpVisit})
	return err
}
