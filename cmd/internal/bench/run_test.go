package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

const ms = time.Millisecond

type targetFunc func(ctx context.Context, first int64, n int) []error

func (f targetFunc) Call(ctx context.Context, first int64, n int) []error { return f(ctx, first, n) }

// load fills in the fields that a test does not set.
func load(c Config) Config {
	c.Callers, c.Batch = max(c.Callers, 1), max(c.Batch, 1)
	if c.Duration == 0 {
		c.Duration = DurationMax
	}
	if c.Count == 0 {
		c.Count = CountMax
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	return c
}

// near checks a latency to the precision of the histogram.
func near(t *testing.T, name string, got, want time.Duration) {
	t.Helper()
	if (got - want).Abs() > want/1000 {
		t.Errorf("%s = %v, want %v", name, got, want)
	}
}

// Every call takes 10 ms.
func TestRunBounds(t *testing.T) {
	for name, tc := range map[string]struct {
		config      Config
		ops, missed int64
		inFlight    int
		elapsed     time.Duration
	}{
		"count":           {Config{Callers: 4, Count: 10}, 10, 0, 4, 30 * ms},
		"duration":        {Config{Callers: 4, Duration: 95 * ms}, 40, 0, 4, 100 * ms},
		"count first":     {Config{Count: 3, Duration: time.Second}, 3, 0, 1, 30 * ms},
		"short batch":     {Config{Batch: 4, Count: 10}, 10, 0, 1, 30 * ms},
		"rate":            {Config{Callers: 8, Rate: 50, Duration: time.Second}, 50, 0, 1, time.Second},
		"rate and count":  {Config{Callers: 8, Rate: 2, Count: 1}, 1, 0, 1, 500 * ms},
		"rate and batch":  {Config{Callers: 8, Rate: 100, Batch: 30, Duration: time.Second}, 120, 0, 1, time.Second},
		"rate too high":   {Config{Callers: 2, Rate: 1000, Duration: 100 * ms}, 20, 80, 2, 101 * ms},
		"highest rate":    {Config{Rate: RateMax, Duration: 100 * ms}, 10, RateMax/10 - 10, 1, 100 * ms},
		"slower than run": {Config{Callers: 8, Rate: 1, Duration: 100 * ms}, 1, 0, 1, 100 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var inFlight, peak int
				seen := map[int64]int{}
				r := Run(t.Context(), load(tc.config), targetFunc(func(_ context.Context, first int64, n int) []error {
					mu.Lock()
					inFlight++
					peak = max(peak, inFlight)
					for i := range int64(n) {
						seen[first+i]++
					}
					mu.Unlock()
					time.Sleep(10 * ms)
					mu.Lock()
					defer mu.Unlock()
					inFlight--
					return nil
				}))
				if r.Succeeded != tc.ops || r.Missed != tc.missed || peak != tc.inFlight || r.Elapsed != tc.elapsed {
					t.Errorf("%d operations, %d missed, %d in flight, %v; want %+v", r.Succeeded, r.Missed, peak, r.Elapsed, tc)
				}
				for op := range tc.ops {
					if seen[op] != 1 {
						t.Errorf("operation %d ran %d times, want 1", op, seen[op])
					}
				}
			})
		})
	}
}

// The first of 100 calls stalls for a second, and the others take no time. A closed loop sees one
// slow call. At 100 calls per second, call i was due i*10 ms into the stall and waited for its end.
func TestLatencyFromIntendedStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall := targetFunc(func(_ context.Context, first int64, _ int) []error {
			if first == 0 {
				time.Sleep(time.Second)
			}
			return nil
		})
		closed := Run(t.Context(), load(Config{Count: 100}), stall).Latency
		near(t, "closed-loop p99", closed.P99, 0)
		near(t, "closed-loop max", closed.Max, time.Second)

		r := Run(t.Context(), load(Config{Count: 100, Rate: 100}), stall)
		near(t, "mean", r.Latency.Mean, 505*ms)
		near(t, "p50", r.Latency.P50, 500*ms)
		near(t, "p90", r.Latency.P90, 900*ms)
		near(t, "p99", r.Latency.P99, 990*ms)
		near(t, "p99.9", r.Latency.P999, time.Second)
		if r.Throughput() != 100 {
			t.Errorf("throughput = %v, want 100", r.Throughput())
		}
	})
}

func TestErrorsByReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		overloaded := &lookupclient.Error{Reason: apiv1.ReasonOverloaded}
		config := load(Config{Batch: 3, Count: 12, Timeout: time.Second})
		r := Run(t.Context(), config, targetFunc(func(ctx context.Context, first int64, _ int) []error {
			time.Sleep(ms)
			switch first {
			case 0:
				return []error{overloaded, fmt.Errorf("wrapped: %w", overloaded)}
			case 3:
				return []error{errors.Join(overloaded, lookupclient.ErrOutcomeUnknown), lookupclient.ErrLeaseLost}
			case 6:
				<-ctx.Done()
				return []error{ctx.Err()}
			}
			return nil
		}))
		var got []string
		for _, e := range r.Errors {
			got = append(got, fmt.Sprint(e.Reason, " ", e.Count))
		}
		if want := []string{"OVERLOADED 2", "LOCK_LOST 1", "OUTCOME_UNKNOWN 1", "UNREACHABLE 1"}; !slices.Equal(got, want) {
			t.Errorf("errors = %q, want %q", got, want)
		}
		if r.Succeeded != 7 || r.Failed != 5 || r.Latency.Calls != 1 || r.FailedLatency.Calls != 3 {
			t.Errorf("result = %+v; want 7 successes in 1 call, and 5 failures in 3", r)
		}
		near(t, "max of successful calls", r.Latency.Max, ms)
		near(t, "max of failed calls", r.FailedLatency.Max, time.Second)
	})
}

// Calls start at 0, 100 and 200 ms. The third is in flight when the run is canceled.
func TestCancelLetsCallsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 220*ms)
		defer cancel()
		var progress []int64
		config := load(Config{Callers: 4, Rate: 10, Progress: func(n int64, _ time.Duration) { progress = append(progress, n) }})
		r := Run(ctx, config, targetFunc(func(ctx context.Context, _ int64, _ int) []error {
			ctxtime.Sleep(ctx, 50*ms)
			return failures(ctx.Err())
		}))
		if r.Succeeded != 3 || r.Failed != 0 || r.Missed != 0 || r.Elapsed != 250*ms {
			t.Errorf("result = %+v, want 3 successes in 250ms", r)
		}
		if !slices.Equal(progress, []int64{1, 2}) {
			t.Errorf("progress = %v, want [1 2]", progress)
		}
	})
}
