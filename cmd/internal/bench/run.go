// Package bench measures the throughput and latency of a running cluster, for berth bench.
//
// [Run] is the measuring engine. It calls a [Target] in a closed loop or at a fixed rate, and knows
// nothing about what a call does. A [Workload] is a Target that also prepares the cluster and
// cleans up afterwards. [Place], [Lookup] and [Lock] return the three workloads.
package bench

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// CallersMax is below the number of claims that the one session of [Lock] may have.
	CallersMax = 1000
	// RateMax is the highest rate, in operations per second.
	RateMax = 10_000_000
	// DurationMax is the longest time during which a run starts calls.
	DurationMax = 24 * time.Hour
	// CountMax is more operations than a run can start in DurationMax at RateMax.
	CountMax = 1_000_000_000_000

	progressInterval = 100 * time.Millisecond
)

// Target is what [Run] measures. It must be safe for concurrent use.
type Target interface {
	// Call executes the n operations that are numbered from first. It returns one error for each
	// operation that failed.
	Call(ctx context.Context, first int64, n int) []error
}

// Config describes the load. All numbers but Rate must be positive, and all within their limits.
type Config struct {
	// Callers is the maximum number of calls in flight.
	Callers int
	// Batch is the number of operations in a call. The last call may have fewer.
	Batch int
	// Rate is the number of operations to start per second. Zero selects a closed loop.
	Rate int64
	// Duration and Count bound the run: it starts no call after it has reached either.
	Duration time.Duration
	Count    int64
	// Timeout bounds each call, from its actual start.
	Timeout time.Duration
	// Progress, if not nil, is called periodically on the goroutine of Run.
	Progress func(finished int64, elapsed time.Duration)
}

// Run measures a target. If ctx is canceled, Run starts no more calls and returns the result so
// far. It lets the calls in flight finish, because a canceled write has an unknown outcome.
func Run(ctx context.Context, config Config, target Target) Result {
	r := &runner{Config: config, target: target, start: time.Now(), recorder: newRecorder()}
	var callers sync.WaitGroup
	for range config.Callers {
		callers.Go(func() {
			for r.callNext(ctx) {
			}
		})
	}
	finished := make(chan struct{})
	go func() { callers.Wait(); close(finished) }()
	window := r.wait(ctx, finished)

	result := r.recorder.result()
	result.Elapsed = time.Since(r.start)
	if r.Rate > 0 {
		started := result.Succeeded + result.Failed
		result.Missed = max(0, r.dueBefore(window)-started)
		// The last call counts with its whole interval. Otherwise a short run would exceed Rate.
		result.Elapsed = max(result.Elapsed, min(r.offset(started), window))
	}
	return result
}

// runner is the state of one [Run].
type runner struct {
	Config
	target   Target
	start    time.Time
	recorder *recorder

	mu   sync.Mutex
	next int64 // the first operation that no caller has claimed
}

// wait reports progress until finished is closed. It returns the length of the period in which
// calls could start: Duration, or less if ctx was canceled.
func (r *runner) wait(ctx context.Context, finished <-chan struct{}) time.Duration {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	window, canceled := r.Duration, ctx.Done()
	for {
		select {
		case <-tick.C:
			if r.Progress != nil {
				r.Progress(r.recorder.finished(), time.Since(r.start))
			}
		case <-canceled:
			window, canceled = min(window, time.Since(r.start)), nil
		case <-finished:
			if canceled != nil && ctx.Err() != nil {
				return min(window, time.Since(r.start))
			}
			return window
		}
	}
}

// callNext makes the next call and reports whether there was one.
func (r *runner) callNext(ctx context.Context) bool {
	first, n := r.claim()
	if n == 0 || ctx.Err() != nil {
		return false
	}
	intended := time.Now()
	if r.Rate > 0 {
		// The schedule does not slip if all callers are busy, so that wait counts as latency.
		offset := r.offset(first)
		intended = r.start.Add(offset)
		if wait := time.Until(intended); offset >= r.Duration || (wait > 0 && !ctxtime.Wait(ctx, wait)) {
			return false
		}
	}
	ctx, cancel := detach(ctx, r.Timeout)
	defer cancel()
	errs := r.target.Call(ctx, first, n)
	r.recorder.record(time.Since(intended), n, errs)
	return true
}

// claim returns the operations of the next call. n is zero if the run has reached a bound.
func (r *runner) claim() (first int64, n int) {
	if time.Since(r.start) >= r.Duration {
		return 0, 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	first = r.next
	r.next = min(r.next+int64(r.Batch), r.Count)
	return first, int(r.next - first)
}

// offset returns when an operation is due at the fixed rate, relative to the start of the run.
func (r *runner) offset(op int64) time.Duration {
	seconds := min(op/r.Rate, int64(2*DurationMax/time.Second)) // so that nothing overflows
	return time.Duration(seconds)*time.Second + time.Duration(op%r.Rate*int64(time.Second)/r.Rate)
}

// dueBefore returns the number of operations in the calls that are due before an offset.
func (r *runner) dueBefore(offset time.Duration) int64 {
	ops := (int64(offset)/int64(time.Second))*r.Rate + ceilDiv(int64(offset%time.Second)*r.Rate, int64(time.Second))
	return min(ceilDiv(ops, int64(r.Batch))*int64(r.Batch), r.Count)
}

func ceilDiv(a, b int64) int64 { return (a + b - 1) / b }

// detach returns a context that expires after timeout and ignores the cancellation of ctx.
func detach(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), timeout)
}
