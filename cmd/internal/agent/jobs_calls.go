package agent

import (
	"context"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/lookupclient"
)

// This file is the agent's part in the command berth job. Package jobcalls serves the calls, and needs the service only
// to read rows, and to load a key.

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
