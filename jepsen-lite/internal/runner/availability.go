package runner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/lookupclient"
)

// This file has the scenarios in which the cluster must stay available (see [Scenario.Available]).

// lasting returns a fault without a duration. [Config.plan] makes it outlast the site's lease.
func lasting(kind nemesis.Kind, target nemesis.Target) nemesis.Fault {
	return nemesis.Fault{Kind: kind, Target: target}
}

// pastSessions outlasts a lock session with the default TTL.
const pastSessions = lookupclient.SessionTTLDefault + 500*ms

var (
	// failovers take the leader away, and may cost any number of elections.
	failovers = []nemesis.Fault{
		lasting(nemesis.Cut, nemesis.LeaderZone),
		lasting(nemesis.DropLarge, nemesis.Leader),
		lasting(nemesis.ClosePorts, nemesis.Leader),
		lasting(nemesis.Kill, nemesis.Leader),
	}
	// slowFailovers have their own scenario, because only they need FUSE.
	slowFailovers = []nemesis.Fault{lasting(nemesis.SlowFailover, nemesis.Leader)}
	// glitches leave the leader working, and may cost no election.
	glitches = []nemesis.Fault{
		fault(nemesis.Stall, nemesis.Leader, 2*time.Second, 2500*ms),
		fault(nemesis.Stall, nemesis.Follower, 2*time.Second, 2500*ms),
		fault(nemesis.RestartProxy, nemesis.None, 5*time.Second, 5500*ms),
		fault(nemesis.CutPath, nemesis.Follower, 4*time.Second, 5*time.Second),
		fault(nemesis.ClosePorts, nemesis.Follower, 2*time.Second, 2500*ms),
		fault(nemesis.CutPeers, nemesis.Follower, pastSessions, pastSessions),
		lasting(nemesis.CutPath, nemesis.Member),
		lasting(nemesis.CutPath, nemesis.None),
	}
	// plannedSteps may cost one election each.
	plannedSteps = []nemesis.Fault{
		fault(nemesis.TransferOnce, nemesis.None, 500*ms, time.Second),
		fault(nemesis.Restart, nemesis.Leader, 500*ms, time.Second),
		fault(nemesis.Restart, nemesis.Follower, 500*ms, time.Second),
		lasting(nemesis.SilentDNS, nemesis.Leader),
	}
)

// electionsMax returns how many elections a fault may cost, or nil if there is no limit.
func (s *Scenario) electionsMax(f nemesis.Fault) *uint64 {
	same := func(x nemesis.Fault) bool { return x.Kind == f.Kind && x.Target == f.Target }
	switch {
	case !s.Available:
		return nil
	case f.Target == nemesis.Follower || slices.ContainsFunc(glitches, same):
		return new(uint64(0))
	case slices.ContainsFunc(plannedSteps, same):
		return new(uint64(1))
	}
	return nil
}

// leaseMargin is how much longer than a lease a lasting fault takes. It covers the wait for the next
// large log entry.
const leaseMargin = 1500 * ms

// plan returns the steps of the run.
func (c *Config) plan() []nemesis.Step {
	s := &c.Scenario
	if s.hasAgents() {
		return c.planAgentFaults()
	}
	if !s.Available {
		timed := nemesis.Plan(c.timedFaults(), s.Together, c.Seed, c.Duration-c.witnessedTime())
		return append(timed, c.witnessedSteps()...)
	}
	menu := slices.Clone(s.Faults)
	for i := range menu {
		if f := &menu[i]; f.Most == 0 {
			f.Least = s.Site.Lease + leaseMargin
			f.Most = f.Least
		}
	}
	return nemesis.PlanRounds(menu, c.Seed, c.Duration)
}

// awaitRedundancy waits until the cluster can tolerate the next fault: every server has caught up,
// and the members have had the time to renew their leases. It reads the observers' statuses, because
// polling with new TLS connections would load the machine.
func (r *run) awaitRedundancy(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	var index uint64 // the highest that any server has applied
	for _, s := range r.currentServers() {
		index = max(index, s.observed.Swap(nil).GetIndex()) // only a later status counts
	}
	for _, s := range r.currentServers() {
		caughtUp := r.await(waiting, func() bool {
			status := s.observed.Load()
			return status.GetLeader() != "" && status.Leader == r.Leader() && status.Index >= index
		})
		if !caughtUp && ctx.Err() == nil {
			return timingError{fmt.Errorf("%s did not catch up within %v after a fault", s.Name, healTimeout)}
		}
	}
	ctxtime.Sleep(ctx, r.config.Scenario.Site.Lease/4)
	return ctx.Err()
}
