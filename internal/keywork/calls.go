package keywork

import (
	"context"

	"github.com/berth/berth/internal/keywork/jobcalls"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// Tables returns the member's tables for the command berth job.
func (h *Host) Tables() jobcalls.Table { return kindTables(h.config.Kinds) }

// kindTables implements [jobcalls.Table].
type kindTables map[string]Kind

func (k kindTables) Headers(ctx context.Context, kind, after string) (jobrow.HeaderPage, error) {
	if !hasTable(k[kind]) {
		return jobrow.HeaderPage{}, ErrNoState
	}
	return k[kind].Table.Headers(ctx, after)
}

func (k kindTables) Header(ctx context.Context, id placement.Identity) (string, error) {
	if !hasTable(k[id.Kind]) {
		return "", ErrNoState
	}
	return k[id.Kind].Table.Header(ctx, id.Key)
}

func (k kindTables) SweepPage(ctx context.Context, kind, after string) (sweep.Result, error) {
	if !hasTable(k[kind]) {
		return sweep.Result{}, ErrNoState
	}
	return sweepPage(ctx, k[kind].Table, after)
}
