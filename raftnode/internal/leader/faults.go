package leader

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/isolation"
	"github.com/berth/berth/raftnode/lease"
)

// This file connects the driver to package isolation.

// faultState holds the evidence about faulty identities and members. The driver's mutex guards it.
type faultState struct {
	deaths   *isolation.Deaths
	health   *isolation.Health
	failures isolation.FailureCounter
	backoffs isolation.Backoffs
}

// failureSetApart sends a suspect on to its next candidate.
var failureSetApart = placement.Failure{Code: placement.FailureRefused, Text: "its previous owners died, so it is tried on another member"}

// isolationStep sends the waiting orders that are ready, logs failures, and proposes what follows from the
// evidence. A later step repeats a change of health that fails.
func (d *Driver) isolationStep(ctx context.Context, now lease.Instant) {
	var commands []fsm.Body
	var changes []isolation.HealthChange
	d.mu.Lock()
	v, f, idle := d.group.View(), &d.mu.faults, d.isolating.idle()
	for _, o := range d.mu.orders.Waiting() {
		d.sendIfReadyLocked(o, now)
	}
	f.health.ObserveStreams(v, func(inc placement.Incarnation) bool { return d.mu.sessions[inc] != nil }, now)
	if idle {
		changes, commands = f.health.Step(v, now), f.deaths.Step(v, now)
		// First, so that they do not replace a block for a death.
		commands = append(f.backoffs.Step(v, now, placement.BatchCommandsMax-len(commands)), commands...)
		commands = append(commands, d.passOnWaitingLocked(now, placement.BatchCommandsMax-len(commands))...)
	}
	summaries := f.failures.Step(now)
	d.mu.Unlock()
	for _, s := range summaries {
		d.config.Logger.Warn("activations failed", "kind", s.Identity.Kind, "count", s.Count,
			"example", s.Identity.String(), "member", string(s.Member), "failure", s.Failure)
	}
	if len(commands)+len(changes) > 0 {
		d.isolating.start(&d.tasks, func() {
			if len(commands) > 0 {
				proposeAll(ctx, d.Offers, commands...)
			}
			d.proposeHealth(ctx, changes)
		})
	}
}

// proposeHealth skips, probes and readmits members, and logs that.
func (d *Driver) proposeHealth(ctx context.Context, changes []isolation.HealthChange) {
	if len(changes) == 0 {
		return
	}
	log := d.config.Logger
	if d.group.View().Cluster.FeatureLevel < fsm.LifecycleLevel { // a fault must not raise the level, because that rules out a downgrade
		for _, c := range changes {
			log.Warn("member is unhealthy, but is not skipped until you run: berth upgrade finalize",
				"member", string(c.Member), "kind", c.Kind, "last_failure", c.LastFailure.String())
		}
		return
	}
	outcomes := proposeEach(ctx, d.Offers, changes, func(c isolation.HealthChange) fsm.Body { return &c.SetHealth })
	for i, o := range outcomes {
		switch c := &changes[i]; {
		case o.Err != nil || o.Result.Verdict != placement.Done:
		case c.Health == placement.Unhealthy:
			log.Warn("member is unhealthy and will be skipped",
				"member", string(c.Member), "kind", c.Kind, "last_failure", c.LastFailure.String())
		case c.Health == placement.Healthy:
			log.Info("member is healthy again", "member", string(c.Member), "kind", c.Kind)
		}
	}
}

// recordDeaths counts the deaths of those incarnations whose streams are broken, and proposes the
// blocks that follow. Call it before their placements end. If a block fails, the next death adds it.
func (d *Driver) recordDeaths(ctx context.Context, incarnations []placement.Incarnation) {
	d.mu.Lock()
	blocks, lifts := d.mu.faults.deaths.Died(d.group.View(), incarnations, d.config.Now())
	d.mu.Unlock()
	for part := range slices.Chunk(append(blocks, lifts...), placement.BatchCommandsMax) {
		proposeEach(ctx, d.Offers, part, func(b *fsm.Block) fsm.Body { return b })
	}
	for _, b := range blocks {
		d.config.Logger.Warn("identity blocked", "identity", b.Identity.String(),
			"for", (time.Duration(b.Lasts) * time.Millisecond).String(), "reason", b.Reason)
	}
	for _, b := range lifts {
		d.config.Logger.Info("identity unblocked", "identity", b.Identity.String(), "reason", b.Reason)
	}
}

// DiedWith returns the member that died while it had id, under the given epoch or a later one. It
// returns "" if id is not suspected of such a death.
func (d *Driver) DiedWith(id placement.Identity, epoch placement.Epoch) placement.MemberID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.faults.deaths.DiedWith(id, epoch)
}

// Suspects returns the number of identities whose last two or more owners have died.
func (d *Driver) Suspects() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.faults.deaths.Suspects()
}
