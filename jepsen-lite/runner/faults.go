package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/nemesis"
)

// faults brings about what was planned, and ends it.
func (r *run) faults(ctx context.Context) error {
	orderly := r.config.Scenario.orderly()
	return follow(ctx, r.report.Steps, r.config.Duration, orderly, func(number uint64, s nemesis.Step) error {
		err := r.step(ctx, number, s)
		if orderly && err == nil {
			err = r.awaitReady(ctx, healTimeout, fmt.Sprintf("after %s the cluster did not become whole again", s.Fault))
		}
		return err
	})
}

// follow does each step at its time, and returns when all are over and the duration has passed. A step may take longer than was planned. With inTurn the next
// one waits for it, as in a rolling update, and none comes after one that has failed.
func follow(ctx context.Context, steps []nemesis.Step, duration time.Duration, inTurn bool, do func(number uint64, s nemesis.Step) error) error {
	begin := time.Now()
	var group sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for i, s := range steps {
		if sleep(ctx, time.Until(begin.Add(s.At))) != nil {
			break
		}
		group.Go(func() {
			err := do(uint64(i+1), s)
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
		if inTurn {
			group.Wait()
			if err := errors.Join(errs...); err != nil {
				return err
			}
		}
	}
	_ = sleep(ctx, time.Until(begin.Add(duration))) // ctx is looked at below
	group.Wait()
	return errors.Join(append(errs, ctx.Err())...)
}

// step brings one fault about, and ends it.
func (r *run) step(ctx context.Context, number uint64, s nemesis.Step) error {
	began := time.Now()
	b, err := nemesis.Begin(ctx, r.cluster, s)
	if b == nil {
		return err
	}
	say := func(ends bool, took time.Duration) {
		r.rec.Record(history.Event{Fault: &history.Fault{Fault: number, Kind: string(s.Kind), Targets: b.Targets, Detail: b.Detail, Ends: ends, Took: int64(took), Orderly: s.Orderly(), Undone: ends && b.Undone}})
	}
	say(false, time.Since(began))
	if s.Kind == nemesis.Pause {
		began = time.Now() // it is to outlast leases, however long it took to find the process and to stop it
	}
	r.config.Note("%s %v %s", s, b.Targets, b.Detail)
	if b.Do != nil {
		err = errors.Join(err, b.Do(ctx))
	}
	_ = sleep(ctx, s.Lasts-time.Since(began)) // also one that is broken off is ended
	ending := time.Now()
	err = errors.Join(err, b.End(context.WithoutCancel(ctx)))
	say(true, time.Since(ending))
	return err
}
