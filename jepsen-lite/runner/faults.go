package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/nemesis"
)

// injectFaults executes the planned steps, or the scenario's incident.
func (r *run) injectFaults(ctx context.Context) error {
	if r.stage != nil {
		return r.runIncident(ctx)
	}
	scenario := &r.config.Scenario
	sequential := scenario.orderly() || scenario.Available
	return runSteps(ctx, r.report.Steps, r.config.Duration, sequential, func(number uint64, s nemesis.Step) error {
		if err := r.step(ctx, number, s); err != nil || !sequential {
			return err
		}
		if scenario.Available {
			return r.awaitRedundancy(ctx)
		}
		return r.awaitReady(ctx, healTimeout, fmt.Sprintf("after %s the cluster did not recover", s.Fault))
	})
}

// runSteps starts each step at its planned time, and returns when all have finished and duration
// has passed. A step may take longer than planned. If sequential is set, as in a rolling update,
// each step waits for the previous one, and a failed step ends the sequence.
func runSteps(ctx context.Context, steps []nemesis.Step, duration time.Duration, sequential bool, do func(number uint64, s nemesis.Step) error) error {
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

// step injects one fault, waits for its duration, and ends it.
func (r *run) step(ctx context.Context, number uint64, s nemesis.Step) error {
	began := time.Now()
	b, err := nemesis.Begin(ctx, r.cluster, s)
	if b == nil {
		return err
	}
	record := func(ends bool, took time.Duration) {
		r.rec.Record(history.Event{Fault: &history.Fault{
			Fault: number, Kind: string(s.Kind), Targets: b.Targets, Detail: b.Detail, Ends: ends, Took: int64(took),
			Orderly: s.Orderly(), Undone: ends && b.Undone, Elections: r.config.Scenario.electionsMax(s.Fault),
		}})
	}
	record(false, time.Since(began))
	if s.Kind == nemesis.Pause {
		began = time.Now() // the pause must outlast leases, however long it took to stop the process
	}
	r.config.Note("%s %v %s", s, b.Targets, b.Detail)
	if b.Do != nil {
		err = errors.Join(err, b.Do(ctx))
	}
	ctxtime.Sleep(ctx, s.Lasts-time.Since(began)) // end the fault even if ctx is canceled
	ending := time.Now()
	err = errors.Join(err, b.End(context.WithoutCancel(ctx)))
	record(true, time.Since(ending))
	return err
}
