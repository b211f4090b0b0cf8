package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/placement"
)

// runPhases runs the phases in which the workload is active: steady, faults and healed.
func (r *run) runPhases(ctx context.Context) error {
	r.phase(history.PhaseSteady)
	rateMin := float64(steadyRateMin)
	if r.config.Scenario.inSite() {
		rateMin = siteRateMin
	}
	for n := 0; n < steadyTries && (r.report.SteadyRate < rateMin || !r.clients.Kept()); n++ {
		_, before := r.clients.Counts()
		if !ctxtime.Wait(ctx, steadyWindow) {
			return ctx.Err()
		}
		_, done := r.clients.Counts()
		r.report.SteadyRate = float64(done-before) / steadyWindow.Seconds()
	}
	r.config.Note("steady: %.0f operations per second", r.report.SteadyRate)
	if r.report.SteadyRate < rateMin {
		return fmt.Errorf("%w: %.0f operations per second, need at least %.0f", ErrNoLoad, r.report.SteadyRate, rateMin)
	}
	if !r.clients.Kept() {
		return fmt.Errorf("%w: not every member owns its pinned identity, or not every caller its lock, after %v",
			ErrNoLoad, steadyTries*steadyWindow)
	}
	if out := nemesis.LeftOut(r.config.Scenario.Faults, r.report.Steps); len(out) > 0 && !r.config.Scenario.Available {
		names := make([]string, len(out))
		for i, f := range out {
			names[i] = f.String()
		}
		r.config.Note("%v is too short for: %s", r.config.Duration, strings.Join(names, ", "))
	}
	r.phase(history.PhaseFaults)
	err := r.injectFaults(ctx)
	if err = errors.Join(err, r.heal()); err != nil {
		return err
	}
	r.phase(history.PhaseHealed)
	r.healed.Store(true)
	begin := time.Now()
	r.retryRemovals(ctx)
	if err := r.awaitReady(ctx, healTimeout, "the cluster did not recover"); err != nil {
		return err
	}
	r.config.Note("recovered after %.2fs", time.Since(begin).Seconds())
	if err := r.probe(ctx); err != nil {
		return err
	}
	r.clients.StartRound()
	r.resource.Counters.ResetWriters()
	before := r.handovers()
	waiting, cancel := context.WithTimeout(ctx, healedDuration+healTimeout)
	defer cancel()
	if err := r.awaitActivity(ctx); err != nil {
		return err
	}
	if !r.await(waiting, func() bool { return len(r.missingProgress(before)) == 0 }) && ctx.Err() == nil {
		missing := strings.Join(r.missingProgress(before), ", and until ")
		return timingError{fmt.Errorf("%v after all faults ended, still waiting until %s", healedDuration+healTimeout, missing)}
	}
	return ctx.Err()
}

// awaitActivity lets the workload continue until every process has worked again, for at most
// healedDuration. A short run takes all of that time, or some checkers would have nothing to check.
func (r *run) awaitActivity(ctx context.Context) error {
	tracker, err := r.trackActivity()
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, healedDuration)
	defer cancel()
	ctxtime.Sleep(waiting, healedDurationMin)
	long := r.config.Duration >= defaultDuration || r.config.Scenario.Available // which completes its round
	r.await(waiting, func() bool { return long && tracker.complete() })
	return ctx.Err()
}

// handovers returns how often each lock and each self-activated identity has changed owner so far.
func (r *run) handovers() map[string]int {
	n := map[string]int{}
	for _, name := range lockNames {
		n[name] = r.resource.Turns(name)
	}
	for _, id := range workload.OnDemandIdentities(onDemandKind) {
		n[id.String()] = r.resource.Turns(id.String())
	}
	return n
}

// missingProgress lists what has not yet worked since the faults ended. before is the result of
// handovers at that time.
func (r *run) missingProgress(before map[string]int) (list []string) {
	now := r.handovers()
	for _, name := range lockNames {
		if r.config.Lockers > 0 && now[name] < before[name]+minHandovers {
			list = append(list, "lock "+name+" changes owner")
		}
	}
	handedOver := func(id placement.Identity) bool { return now[id.String()] > before[id.String()] }
	if kind := r.config.Scenario.summoned(); kind != "" && !slices.ContainsFunc(workload.OnDemandIdentities(kind), handedOver) {
		list = append(list, "members activate identities by themselves")
	}
	if r.config.counters {
		list = append(list, r.resource.Counters.MissingProgress(r.Members())...)
	}
	if r.config.timers {
		if err := r.resource.Counters.CloseTimers(); err != nil {
			list = append(list, fmt.Sprintf("every alarm is called (%v)", err))
		}
	}
	if !r.clients.Covered() {
		list = append(list, "every kind of operation succeeds")
	}
	if !r.clients.Kept() {
		list = append(list, "every member owns its pinned identity, and every caller its lock")
	}
	return list
}

// awaitReady waits until the cluster is ready. On timeout, the error starts with what and lists the
// servers that are not running.
func (r *run) awaitReady(ctx context.Context, timeout time.Duration, what string) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if r.ready(waiting) {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err := fmt.Errorf("%s within %v", what, timeout)
	for _, s := range r.currentServers() {
		if !s.Runs() {
			err = fmt.Errorf("%w; %s exited (%s): %s", err, s.Name, s.ExitStatus(), s.Tail(600))
		}
	}
	if errors.Unwrap(err) == nil { // all servers run
		return timingError{err}
	}
	return err
}

// heal ends all link, disk and clock faults, resumes paused processes, and restarts stopped ones.
func (r *run) heal() error {
	errs := []error{r.healLinks()}
	for _, s := range r.currentServers() {
		errs = append(errs, s.healDisk())
	}
	for _, name := range slices.Concat(r.Servers(), namesOf(r.nonServers())) {
		errs = append(errs, r.resume(name), r.ensureRunning(name), r.applyClock(name, nemesis.ClockFault{ResetWall: true}))
	}
	return errors.Join(errs...)
}
