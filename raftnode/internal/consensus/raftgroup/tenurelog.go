package raftgroup

import (
	"context"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// This file gives a tenure access to its own part of the log, which offers need (O2).

// newestEntry is a published view, with the number of commands in the entry at its index.
type newestEntry struct {
	view     *snapshot.View
	commands int
}

// ProposeAll is like [Group.ProposeAll], but returns [ErrNotLeader] once t has ended, even if the
// server leads again.
func (t *Tenure) ProposeAll(ctx context.Context, commands [][]byte) ([]Outcome, error) {
	return t.group.batcher.proposeAll(ctx, t, commands)
}

// UnusedEpochs returns the published view, and the epochs from first up to but excluding end that
// its newest entry has left unused. There are none unless that entry belongs to t.
func (t *Tenure) UnusedEpochs() (v *snapshot.View, first, end placement.Epoch) {
	newest := t.group.machine.newest.Load()
	v = newest.view
	// The view is loaded first: a tenure's context is canceled before the next Start is proposed.
	if v.Term != t.Term || t.ctx.Err() != nil {
		return v, 0, 0
	}
	base := placement.MakeEpoch(v.Cluster.Generation, v.Index-v.Cluster.EpochBase, 0)
	return v, base + placement.Epoch(newest.commands), base + placement.BatchCommandsMax
}
