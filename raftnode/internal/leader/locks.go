package leader

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// lockGroup is the Raft group as the lock timer of one tenure sees it.
type lockGroup struct{ driver *Driver }

func (g lockGroup) View() *snapshot.View { return g.driver.group.View() }

func (g lockGroup) ConfirmLeadership(ctx context.Context) (lease.Instant, error) {
	d := g.driver
	p, err := d.group.CheckLeadership(ctx, d.config.BatchDelay)
	if err == nil && p.Tenure != d.tenure {
		err = raftgroup.ErrNotLeader // the lease table belongs to another tenure
	}
	return p.T0, err
}

func (g lockGroup) Propose(ctx context.Context, commands []fsm.Body) (failed []int) {
	outcomes := proposeAll(ctx, g.driver.Offers, commands...)
	for i := range commands {
		if outcomes[i].Err != nil {
			failed = append(failed, i)
		}
	}
	return failed
}
