package agent

import (
	"context"
	"slices"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/private"
)

// This file moves the keys of a service that has lost its database to the agents whose services have not. Package
// healthcheck decides when, as for a Go service.

// databaseHealth is the health of one run's database.
type databaseHealth struct {
	r       *run
	monitor *healthcheck.Monitor
}

// watchDatabase checks the database of a run that has joined, until ctx is done.
func (r *run) watchDatabase(ctx context.Context) {
	h := &databaseHealth{r: r}
	h.monitor = healthcheck.NewMonitor(private.Of(r.member).Health(), h.check, h.probePeer)
	r.front.health.Store(h)
	defer r.front.health.CompareAndSwap(h, nil)
	h.monitor.Run(ctx)
}

// check always passes if a move could lose data: a kind without a State, or one with hooks, may need the database to save
// its keys.
func (h *databaseHealth) check(ctx context.Context) error {
	r := h.r
	if r.config.Hooks != "" || slices.ContainsFunc(r.table.Kinds, func(kind string) bool { return !r.links.Stores(kind) }) {
		return nil
	}
	err := r.links.CheckDatabases(ctx)
	if err != nil {
		r.report.databaseFailures.Inc()
	}
	return err
}

// probePeer relies only on a peer that says that it is healthy. Behind an agent, a key loads nothing when it starts, so a
// move would succeed even to a peer without its database.
func (h *databaseHealth) probePeer(ctx context.Context, peer healthcheck.Peer) (isHealthy bool, _ error) {
	router := &h.r.front.router
	answer, err := healthcheck.Ask(ctx, h.r.front.transport.Base, router.Scheme, peer)
	return answer == healthcheck.Passing, err
}

// canTakeKeys is the answer to a sick peer. It tries the database, because an idle service has not noticed an outage.
func (f *frontend) canTakeKeys(ctx context.Context) bool {
	h := f.health.Load()
	return h != nil && h.monitor.IsHealthy() && h.r.links.ProbeDatabases(ctx) == nil
}

// sickness returns an error if other agents are taking the keys of this one.
func (f *frontend) sickness() error {
	if h := f.health.Load(); h != nil {
		return h.monitor.Ready()
	}
	return nil
}
