package keywork

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/internal/keywork/jobcalls"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file connects package jobcalls, which serves the command berth job, to the member and its tables.

// CallKinds returns the sorted kinds for which the member takes the calls of berth job.
func (h *Host) CallKinds() []string { return h.kindsWith(hasTable) }

// ServeCall returns the reply to a call that the leader has passed to the member, within the call's timeout.
func (h *Host) ServeCall(ctx context.Context, call *apiv1.JobCall) *apiv1.JobReply {
	server := jobcalls.Server{Table: kindTables(h.config.Kinds), Runner: h.runner, WithKey: h.withLoadedKey}
	return server.Serve(ctx, call)
}

// StuckCounts returns the number of stuck jobs and messages of each kind that has any, for the member's keepalive.
func (h *Host) StuckCounts() map[string]uint32 {
	counts := map[string]uint32{}
	for kind, n := range h.runner.StuckCounts() {
		counts[kind] = uint32(n)
	}
	return counts
}

// withLoadedKey implements [jobcalls.Server.WithKey].
func (h *Host) withLoadedKey(
	ctx context.Context, id placement.Identity, epoch placement.Epoch, work func(context.Context) error,
) error {
	var isStopping bool
	err := h.member.WithRow(ctx, id, epoch, func(held context.Context, row Row) error {
		// held ends with ctx, or when the key begins to stop.
		defer func() { isStopping = held.Err() != nil && ctx.Err() == nil }()
		if err := h.load(held, row); err != nil {
			return err
		}
		return work(held)
	})
	switch {
	// The write of a drop may have been stored although the key has stopped. If the leader repeated the drop on the next
	// owner, the operator would be told that the entry does not exist.
	case err == nil || errors.Is(err, runner.ErrMayBeDropped):
		return err
	case isStopping || h.member.IsGone(err):
		return fmt.Errorf("%w: %v", jobcalls.ErrKeyStopped, err)
	}
	return err
}

// load makes the runner know the entries of a row, which may be nil.
func (h *Host) load(ctx context.Context, row Row) error {
	if err := h.AwaitTables(ctx); err != nil || row == nil {
		return err
	}
	defer row.Enter(false)()
	return row.Load(ctx)
}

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
	return sweep.WakePage(ctx, func(ctx context.Context) (sweep.Page, error) { return k[kind].Table.Scan(ctx, after) })
}
