package agent

import (
	"context"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/placement"
)

// This file has the agent's part if the service's database loses commits, as in a failover. The States notice that, but
// have no timers, and can neither stop a key nor reach the cluster.

// watchHistory reports each loss in the table of a kind, until ctx is done.
func (r *run) watchHistory(ctx context.Context, kind string) {
	for ctxtime.Wait(ctx, keywork.HistoryCheckInterval) {
		if hasGoneBack, lost := r.links.CheckHistory(ctx, kind); hasGoneBack {
			r.work.ReportLostWrites(kind, lost)
		}
	}
}

// release handles [link.OpRelease]. The key's next request gets a new epoch.
func (r *run) release(id placement.Identity, epoch placement.Epoch) {
	if a := r.keys.Find(id, epoch); a != nil {
		private.Of(a).Discard()
	}
}
