package rebalance

import (
	"math"
	"slices"
	"time"

	"github.com/berth/berth/raftnode/lease"
)

const (
	// requestWindowTTLs is for how many member TTLs a report of requests counts. Members send four
	// per TTL, which makes requestSamplesMax.
	requestWindowTTLs, requestSamplesMax = 12, 48
)

// RequestReport is what a member reports about the requests of one kind.
type RequestReport struct {
	Kind string
	// Count is the number of requests in the Period that ended At.
	Count  uint64
	Period time.Duration
	At     lease.Instant
	// Busiest lists the keys with the most of the latest BusiestOf requests, busiest first.
	Busiest    []KeyCount
	BusiestOf  uint64
	SecretKeys bool
}

// KeyCount is a number of requests for one key.
type KeyCount struct {
	Key   string
	Count uint64
}

// valid reports whether the period is positive, and the keys are distinct, sorted and within their total.
func (r *RequestReport) valid() bool {
	seen := make(map[string]bool, len(r.Busiest))
	remaining, previous := r.BusiestOf, r.BusiestOf
	for _, k := range r.Busiest {
		if seen[k.Key] || k.Count == 0 || k.Count > min(remaining, previous) {
			return false
		}
		seen[k.Key] = true
		remaining, previous = remaining-k.Count, k.Count
	}
	return r.Period > 0
}

// requestHistory holds a member's recent reports for one kind.
type requestHistory struct {
	since   lease.Instant // since when it has reported or, without samples, has been expected to
	samples []sample      // oldest first
	latest  RequestReport
	trial   trial
}

type sample struct {
	at             lease.Instant
	count, seconds float64
}

func (h *requestHistory) add(r RequestReport) {
	switch len(h.samples) {
	case 0:
		h.since = r.At
	case requestSamplesMax:
		h.samples = slices.Delete(h.samples, 0, 1)
	}
	h.samples = append(h.samples, sample{r.At, float64(r.Count), r.Period.Seconds()})
	h.latest = r
}

func (h *requestHistory) dropBefore(t lease.Instant) {
	h.samples = slices.DeleteFunc(h.samples, func(s sample) bool { return s.at < t })
}

// rateEstimate is a member's rate over the window, in requests per second.
type rateEstimate struct {
	mean float64
	// trough and peak are the quartiles of the rates in the window's TTLs. So a periodic job changes
	// neither, and a burst that is shorter than half of the window only one, however high it is.
	trough, peak float64
	// low and high bound the usual rate. With bursts, both can be below the mean.
	low, high float64
	// noise is how far chance alone may have changed the mean.
	noise float64
}

// rate estimates the member's rate. It needs samplesMin samples.
func (h *requestHistory) rate() rateEstimate {
	// Each rate covers a TTL, or a batch of requests every second would look like heavy noise.
	var rates []float64
	for samples := range slices.Chunk(h.samples, requestSamplesMax/requestWindowTTLs) {
		rate, _ := meanRate(samples)
		rates = append(rates, rate)
	}
	slices.Sort(rates)
	mean, seconds := meanRate(h.samples)
	quarter := len(rates) / 4
	e := rateEstimate{mean: mean, trough: rates[quarter], peak: rates[len(rates)-1-quarter]}
	// Independent requests would vary by the square root of their number, but real ones come in groups.
	usual := (e.trough + e.peak) / 2
	e.noise = standardErrors * math.Sqrt(usual/seconds)
	margin := max(e.peak-e.trough, e.noise)
	e.low, e.high = usual-margin, usual+margin
	return e
}

func meanRate(samples []sample) (rate, seconds float64) {
	var count float64
	for _, s := range samples {
		count += s.count
		seconds += s.seconds
	}
	return count / seconds, seconds
}
