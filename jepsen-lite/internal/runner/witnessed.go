package runner

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/risk"
	"github.com/berth/berth/jepsen-lite/internal/witness"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file runs the witnessed steps. See witnessed_plan.go.

const (
	// prepareTimeout limits the wait for the leases that a fault is to put at risk.
	prepareTimeout = 8 * time.Second
	// extensionMax is how much longer than planned an isolation may last. It covers a slow election,
	// after which every wait for a lease starts again.
	extensionMax = 8 * time.Second
	// measureInterval is how often an extended fault is measured.
	measureInterval = 200 * time.Millisecond
	// afterFault is how long the witnesses outlast a fault. A paused server answers them only then.
	afterFault = 200 * time.Millisecond
	// overlapRetries replaces faultRetries for an overlap of leaders, which cannot be extended: one
	// slow write can use it up.
	overlapRetries = 9
	// roleInterval is how often the role of a leader is recorded while it gets a successor.
	roleInterval = 15 * time.Millisecond
)

// runWitnessed runs the witnessed steps, and repeats those that must reach their goal and miss it.
// number is that of the last fault so far. With a fixed duration, no step starts after end.
func (r *run) runWitnessed(ctx context.Context, number uint64, end time.Time) error {
	for _, s := range r.config.witnessedSteps() {
		if !r.config.everyFault && time.Now().After(end) {
			break
		}
		retries := faultRetries
		if overlapsLeaders(s.Fault) {
			retries = overlapRetries
		}
		for try := 0; try <= retries; try++ {
			if try > 0 {
				r.config.Note("repeating %s, which did not put its guarantee at risk", s.Fault)
			}
			number++
			reached, err := r.witnessedStep(ctx, number, s)
			if err != nil {
				return err
			}
			_, injected := r.injected.Load(s.Fault.String())
			counts := reached || (injected && !r.config.requiresRisk())
			if counts || !r.config.everyFault {
				break
			}
		}
	}
	ctxtime.Sleep(ctx, time.Until(end))
	return ctx.Err()
}

// witnessedStep injects one fault among witnesses, and reports whether it has reached its goal.
func (r *run) witnessedStep(ctx context.Context, number uint64, s nemesis.Step) (reached bool, err error) {
	if err := r.awaitRecovery(ctx, "before "+s.Fault.String()); err != nil {
		return false, err
	}
	recent, err := r.followOwnHistory()
	if err != nil {
		return false, err
	}
	defer recent.close()
	group := &witness.Group{Fault: number, Members: r.Members(), Kind: identityKind, Journal: r.rec}
	for _, server := range r.currentServers() {
		c, err := r.client(server)
		if err != nil {
			return false, err
		}
		defer func() { _ = c.Close() }()
		group.Servers = append(group.Servers, witness.Server{Name: server.Name, API: apiv1.NewPlacementsClient(c.Conn())})
	}
	r.prepare(ctx, s, group, recent)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}

	err = r.injectWitnessed(ctx, number, s, group, recent)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return false, err
	}
	exposure := recent.exposure()
	r.config.Note("%6.2fs   at risk: %v", r.elapsed().Seconds(), exposure)
	if err := r.awaitRecovery(ctx, "after "+s.Fault.String()); err != nil {
		return false, err
	}
	group.CleanUp(ctx)
	return exposure.Reached(), recent.err
}

// prepare waits until each process that the step can isolate has a lease to lose. After a timeout the
// step runs anyway, and its measure shows whether that mattered.
func (r *run) prepare(ctx context.Context, s nemesis.Step, group *witness.Group, recent *recentHistory) {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	group.Prepare(ctx)

	goal, splitsAll := goalOf(s.Fault), s.Kind == nemesis.Halve
	if goal == risk.IdentityHandover || splitsAll {
		r.await(ctx, func() bool { return recent.holdPinned(r.Members()) })
	}
	if r.config.Scenario.witnessed && (goal == risk.LockHandover || splitsAll) {
		r.await(ctx, func() bool { return recent.holdPinned(r.Lockers()) })
	}
	if goal == risk.ExpiredLookup && !r.config.Scenario.noReadLeases {
		r.await(ctx, r.serversHoldLeases)
	}
}

// serversHoldLeases reports whether every server has at least half of a read lease left.
func (r *run) serversHoldLeases() bool {
	for _, s := range r.currentServers() {
		if s.observed.Load().GetReadLease().AsDuration() < readLease/2 {
			return false
		}
	}
	return true
}

// injectWitnessed injects the fault, and runs the witnesses for as long as it lasts.
func (r *run) injectWitnessed(ctx context.Context, number uint64, s nemesis.Step, group *witness.Group, recent *recentHistory) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watching, stop := context.WithCancel(ctx)
	defer stop()

	name := r.faultName(ctx, s)
	if s.Kind == nemesis.Halve {
		s.Target = nemesis.LeaderZone // the hardest split: a new leader must wait for leases that it did not grant
	}
	var hooks stepHooks
	if overlapsLeaders(s.Fault) {
		hooks.begun = func(targets []string) {
			watchers.Go(func() { group.WatchOverlap(watching, targets) })
			watchers.Go(func() {
				r.recordRole(watching, r.server(targets[0]))
				ctxtime.Sleep(watching, afterFault)
				stop() // the overlap has ended
			})
		}
	} else {
		hooks.begun = func(targets []string) { watchers.Go(func() { group.WatchIsolation(watching, targets) }) }
		hooks.extend = func() { recent.awaitGoal(ctx) }
	}
	err := r.inject(ctx, number, name, s, hooks)
	ctxtime.Sleep(ctx, afterFault)
	return err
}

// recordRole records every status of a leader, until it steps down or ctx is done. The usual observer
// is too slow to show for how long two leaders overlap.
func (r *run) recordRole(ctx context.Context, s *server) {
	_ = r.callServer(s, func(api apiv1.ClusterClient) error { // without the records, the fault is repeated
		for ctxtime.Wait(ctx, roleInterval) {
			status, err := api.ServerStatus(ctx, &apiv1.ServerStatusRequest{})
			if err != nil || status.Role != apiv1.Role_LEADER {
				return err
			}
			record, _ := new(lastStatus).next(r.rec.Now(), status)
			r.rec.Record(history.Event{Server: &record})
		}
		return nil
	})
}
