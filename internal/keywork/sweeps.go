package keywork

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// This file connects package sweep to the member and its tables.

// openPollInterval is how often the host checks whether a table has opened. A service behind the agent may open its
// States at any time.
const openPollInterval = time.Second

// SweepAfterRestore sweeps each kind that a restore of berth has left without alarms, unless another member does. It
// returns once no kind needs a sweep, or ctx is done. Call it after [Host.CheckTables] has succeeded, because a sweep
// writes its mark to the table.
func (h *Host) SweepAfterRestore(ctx context.Context) {
	var kinds sync.WaitGroup
	for _, kind := range h.kindsWith(hasTable) {
		kinds.Go(func() { h.sweepKindAfterRestore(ctx, kind) })
	}
	kinds.Wait()
}

func (h *Host) sweepKindAfterRestore(ctx context.Context, kind string) {
	table := h.config.Kinds[kind].Table
	for !table.IsOpen() {
		if !ctxtime.Wait(ctx, openPollInterval) {
			return
		}
	}
	log := h.config.Log()
	sweeper := &sweep.Member{
		Kind:        kind,
		Cluster:     h.member.Cluster(),
		Marks:       table,
		Incarnation: h.member.Incarnation,
		Available:   h.availableMembers,
		SweepPage:   func(ctx context.Context, after string) (sweep.Result, error) { return sweepPage(ctx, table, after) },
		Info:        log.Info,
		Warn:        log.Warn,
	}
	sweeper.AfterRestore(ctx)
}

// availableMembers implements [sweep.Member.Available].
func (h *Host) availableMembers(ctx context.Context) (available []placement.Incarnation, _ error) {
	members, err := h.member.LiveMembers(ctx)
	for _, m := range members {
		if !m.Cordoned {
			available = append(available, placement.Incarnation(m.Incarnation))
		}
	}
	return available, err
}

// sweepPage sweeps the page of a table that follows a key, or the first page for "".
func sweepPage(ctx context.Context, table Table, after string) (sweep.Result, error) {
	return sweep.WakePage(ctx, func(ctx context.Context) (sweep.Page, error) { return table.Scan(ctx, after) })
}
