package agent

import (
	"context"
	"log/slog"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// This file describes the service's States to the member's [keywork.Host], which does their stored work.

// workConfig returns the configuration of the host. tableIDs has the IDs of the open tables, by kind.
func (r *run) workConfig(tableIDs map[string]string) keywork.Config {
	config := keywork.Config{
		Kinds:          map[string]keywork.Kind{},
		Post:           r.front.post,
		RepeatsField:   "suppressed",
		Log:            func() *slog.Logger { return r.report.log },
		Observe:        r.report.jobs.count,
		TracerProvider: r.report.jobs.tracerProvider,
	}
	for _, kind := range r.table.Kinds {
		// The service may open a State with jobs at any time, but the member announces its labels only when it joins.
		table := linkedTable{link.Rows{Server: r.links, Kind: kind}, r.front}
		config.Kinds[kind] = keywork.Kind{
			TableID: tableIDs[kind], MayHaveJobs: true, Table: table, Marks: table,
			ComputesDeadlines: table.HasDeadline,
		}
	}
	return config
}

// linkedTable implements [keywork.Table]. The State reads the pages, and the agent wakes their keys with visits.
type linkedTable struct {
	link.Rows
	front *frontend
}

func (t linkedTable) Scan(ctx context.Context, after string) (sweep.Page, error) {
	page, state, err := t.ScanPage(ctx, after)
	// A visit normally requires that the owner's State has the sweeper's steps and jobs. This sweep migrates no row on
	// purpose, so it needs no finished rollout: an owner that lacks a step or a job can still set the alarm.
	state.Steps, state.Jobs = 0, nil
	page.Wake = func(ctx context.Context, key string) error {
		return t.front.sendVisit(ctx, placement.Identity{Kind: t.Kind, Key: key}, state)
	}
	return page, err
}
