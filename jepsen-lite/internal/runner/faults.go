package runner

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// timeForEveryFault returns the shortest duration whose plan has each fault that a timed step must inject.
func (c *Config) timeForEveryFault() time.Duration {
	if !c.everyFault || c.Scenario.inRounds() { // a plan in rounds has them for any duration
		return 0
	}
	return c.timeForTimedFaults()
}

// timeForTimedFaults returns when the timed steps have had each fault of their menu.
func (c *Config) timeForTimedFaults() (d time.Duration) {
	long := nemesis.Plan(c.timedFaults(), c.Scenario.Together, c.Seed, DurationMax) // a shorter plan is a prefix of it
	for _, s := range firstSteps(long) {
		d = max(d, s.At+s.Lasts)
	}
	return d
}

// firstSteps returns the first step of each fault.
func firstSteps(steps []nemesis.Step) (first []nemesis.Step) {
	for _, s := range steps {
		if !slices.ContainsFunc(first, func(x nemesis.Step) bool { return x.Fault == s.Fault }) {
			first = append(first, s)
		}
	}
	return first
}

// faultRetries is how often a run repeats a fault that it must inject and could not.
const faultRetries = 3

// injectFaults executes the planned steps, or the scenario's incident.
func (r *run) injectFaults(ctx context.Context) error {
	if r.stage != nil {
		return r.runIncident(ctx)
	}
	end := time.Now().Add(r.config.Duration)
	if r.config.everyFault { // the witnessed steps may need less time than is reserved
		end = time.Now().Add(defaultDuration)
	}
	timed := r.report.Steps[:len(r.report.Steps)-len(r.config.witnessedFaults())]
	last, err := r.runTimed(ctx, timed)
	if err != nil {
		return err
	}
	return r.runWitnessed(ctx, last, end)
}

// runTimed executes the steps that have a fixed length, and returns the number of the last fault.
func (r *run) runTimed(ctx context.Context, steps []nemesis.Step) (last uint64, err error) {
	last = uint64(len(steps))
	sequential := r.config.Scenario.orderly() || r.config.Scenario.inRounds()
	err = runSteps(ctx, steps, r.config.Duration-r.config.witnessedTime(), sequential, func(number uint64, s nemesis.Step) error {
		if err := r.step(ctx, number, s); err != nil || !sequential {
			return err
		}
		if r.config.Scenario.Available && number == last {
			return nil // no fault follows that would need the redundancy
		}
		return r.awaitRecovery(ctx, "after "+s.Fault.String())
	})
	if err != nil || !r.config.everyFault {
		return last, err
	}
	err = retrySteps(steps, &r.injected, func(number uint64, s nemesis.Step) error {
		last = number
		r.config.Note("repeating %s, which was not injected", s.Fault)
		r.retryRemovals(ctx)
		if err := r.awaitRecovery(ctx, "before "+s.Fault.String()); err != nil {
			return err
		}
		return r.step(ctx, number, s)
	})
	return last, err
}

// awaitRecovery waits until the cluster can tolerate the next fault. when begins the error.
func (r *run) awaitRecovery(ctx context.Context, when string) error {
	if r.config.Scenario.hasAgents() {
		return r.awaitAgents(ctx, when)
	}
	if r.config.Scenario.Available {
		return r.awaitRedundancy(ctx)
	}
	return r.awaitReady(ctx, r.config.Scenario.stepRecoveryTimeout(), when+" the cluster did not recover")
}

// stepRecoveryTimeout returns how long the cluster may take to recover between two faults. With the
// timing "wan", elections take four times as long, and an isolated leader can cause several.
func (s *Scenario) stepRecoveryTimeout() time.Duration {
	if s.witnessed && s.Site.Timing == "wan" {
		return 4 * healTimeout
	}
	return healTimeout
}

// retrySteps repeats each planned fault until injected has its name, at most faultRetries times. The
// checker "faults" reports those that are still missing.
func retrySteps(plan []nemesis.Step, injected *sync.Map, do func(number uint64, s nemesis.Step) error) error {
	number := uint64(len(plan))
	for _, s := range slices.Repeat(firstSteps(plan), faultRetries) {
		if _, ok := injected.Load(s.Fault.String()); ok {
			continue
		}
		number++
		if err := do(number, s); err != nil {
			return err
		}
	}
	return nil
}

// faultName returns the fault that a step injects if it begins now. It returns "" for a step that aims
// at the leader while there is none, because that hits another server.
func (r *run) faultName(ctx context.Context, s nemesis.Step) string {
	if s.Target == nemesis.Leader || s.Target == nemesis.LeaderZone {
		if leader := r.server(r.Leader()); leader == nil || !r.isLeader(ctx, leader) {
			return ""
		}
	}
	return s.Fault.String()
}

// runSteps starts each step at its planned time, and returns when all have finished and duration
// has passed. A step may take longer than planned. If sequential is set, as in a rolling update,
// each step waits for the previous one, and a failed step ends the sequence.
func runSteps(
	ctx context.Context, steps []nemesis.Step, duration time.Duration, sequential bool,
	do func(number uint64, s nemesis.Step) error,
) error {
	begin := time.Now()
	var group sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for i, s := range steps {
		if !ctxtime.Wait(ctx, time.Until(begin.Add(s.At))) {
			break
		}
		group.Go(func() {
			err := do(uint64(i+1), s)
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
		if sequential {
			group.Wait()
			if err := errors.Join(errs...); err != nil {
				return err
			}
		}
	}
	ctxtime.Sleep(ctx, time.Until(begin.Add(duration))) // ctx is checked below
	group.Wait()
	return errors.Join(append(errs, ctx.Err())...)
}

// elapsed returns the time on the history's clock, which the HTML report shows too. The time of a
// [nemesis.Step] is only a plan, and counts from the start of the faults.
func (r *run) elapsed() time.Duration { return time.Duration(r.rec.Now()) }

// step injects one fault, waits for its duration, and ends it.
func (r *run) step(ctx context.Context, number uint64, s nemesis.Step) error {
	return r.inject(ctx, number, r.faultName(ctx, s), s, stepHooks{})
}

// stepHooks are the optional callbacks of a step.
type stepHooks struct {
	begun  func(targets []string) // called when the start is recorded
	extend func()                 // called after the step's duration; the fault ends when it returns
}

// inject is like step. name is the result of faultName.
func (r *run) inject(ctx context.Context, number uint64, name string, s nemesis.Step, hooks stepHooks) error {
	began, at := time.Now(), r.elapsed()
	b, err := r.beginFault(ctx, s)
	if b == nil {
		return err
	}
	record := func(ends bool, took time.Duration) {
		r.rec.Record(history.Event{Fault: &history.Fault{
			Fault: number, Name: name, Kind: string(s.Kind), Targets: b.Targets, Detail: b.Detail, Ends: ends, Took: int64(took),
			Orderly: s.Orderly(), Undone: ends && b.Undone, Elections: r.config.Scenario.electionsMax(s.Fault),
		}})
	}
	record(false, time.Since(began))
	if s.Kind == nemesis.Pause {
		began = time.Now() // the pause must outlast leases, however long it took to stop the process
	}
	r.config.Note("%6.2fs %s for %.2fs %v %s", at.Seconds(), s.Fault, s.Lasts.Seconds(), b.Targets, b.Detail)
	if hooks.begun != nil {
		hooks.begun(b.Targets)
	}
	if b.Do != nil {
		err = errors.Join(err, b.Do(ctx))
	}
	ctxtime.Sleep(ctx, s.Lasts-time.Since(began)) // end the fault even if ctx is canceled
	if hooks.extend != nil && name != "" {
		hooks.extend()
	}
	ending := time.Now()
	err = errors.Join(err, b.End(context.WithoutCancel(ctx)))
	record(true, time.Since(ending))
	if !b.Undone {
		r.injected.Store(name, true)
	}
	return err
}
