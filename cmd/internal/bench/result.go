package bench

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Result is what [Run] measured.
type Result struct {
	// Elapsed is the time from the start of the run until its last call finished.
	Elapsed time.Duration
	// Succeeded and Failed count operations.
	Succeeded, Failed int64
	// Missed counts the operations that were due at the fixed rate but never started.
	Missed int64
	// Latency covers the calls in which all operations succeeded, and FailedLatency the others.
	Latency, FailedLatency Latency
	// Errors has one entry per reason, the most frequent first.
	Errors []ErrorCount
}

// Throughput returns the number of successful operations per second.
func (r Result) Throughput() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Succeeded) / r.Elapsed.Seconds()
}

// Latency summarizes the latencies of some calls, to three significant digits.
type Latency struct {
	Calls                          int64
	Mean, P50, P90, P99, P999, Max time.Duration
}

// ErrorCount is the number of operations that failed for one reason.
type ErrorCount struct {
	Reason apiv1.Reason
	Count  int64
	// First is the first of these errors.
	First error
}

// reasonOf classifies an error, including those that the client library raises locally.
func reasonOf(err error) apiv1.Reason {
	call, isCall := errors.AsType[*lookupclient.Error](err)
	switch {
	case errors.Is(err, lookupclient.ErrOutcomeUnknown):
		return apiv1.ReasonOutcomeUnknown
	case isCall:
		return call.Reason
	case errors.Is(err, lookupclient.ErrLeaseLost):
		return apiv1.ReasonLockLost
	case errors.Is(err, context.DeadlineExceeded):
		return apiv1.ReasonUnreachable
	}
	return apiv1.ReasonInternal
}

// recorder accumulates the results of calls in constant memory. It is safe for concurrent use.
type recorder struct {
	mu                     sync.Mutex
	succeeded, failed      int64
	latency, failedLatency *hdrhistogram.Histogram
	errors                 map[apiv1.Reason]*ErrorCount
}

// latencyMax is the range of the histograms. Only a suspended process can exceed it.
const latencyMax = 2 * DurationMax

func newRecorder() *recorder {
	return &recorder{
		latency:       hdrhistogram.New(1, int64(latencyMax), 3),
		failedLatency: hdrhistogram.New(1, int64(latencyMax), 3),
		errors:        map[apiv1.Reason]*ErrorCount{},
	}
}

// record adds a call of n operations.
func (r *recorder) record(latency time.Duration, n int, errs []error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.succeeded += int64(n - len(errs))
	r.failed += int64(len(errs))
	histogram := r.latency
	if len(errs) > 0 {
		histogram = r.failedLatency
	}
	_ = histogram.RecordValue(int64(min(latency, latencyMax))) // fails only outside the range
	for _, err := range errs {
		reason := reasonOf(err)
		if r.errors[reason] == nil {
			r.errors[reason] = &ErrorCount{Reason: reason, First: err}
		}
		r.errors[reason].Count++
	}
}

func (r *recorder) finished() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.succeeded + r.failed
}

func (r *recorder) result() Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	result := Result{
		Succeeded: r.succeeded, Failed: r.failed,
		Latency: summarize(r.latency), FailedLatency: summarize(r.failedLatency),
	}
	for _, e := range r.errors {
		result.Errors = append(result.Errors, *e)
	}
	slices.SortFunc(result.Errors, func(a, b ErrorCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
	return result
}

func summarize(h *hdrhistogram.Histogram) Latency {
	at := func(percentile float64) time.Duration { return time.Duration(h.ValueAtPercentile(percentile)) }
	return Latency{
		Calls: h.TotalCount(), Mean: time.Duration(h.Mean()),
		P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: at(100),
	}
}
