package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// The machine was too slow during a period if it held up the test process for lagMax at a time, or
// for lagPercentMax of the period. lagMax and one retransmission add up to an election timeout.
const (
	lagMax        = int64(200 * time.Millisecond)
	lagPercentMax = 20
)

// describeLag returns the evidence that the machine was too slow between from and to, or "".
func describeLag(h *history.History, from, to int64) string {
	from = max(from, 0)
	var total, longest int64
	for _, lag := range h.Lags {
		if overlap := min(lag.At, to) - max(lag.At-lag.V.Took, from); overlap > 0 {
			total += overlap
			longest = max(longest, overlap)
		}
	}
	if longest < lagMax && 100*total <= lagPercentMax*(to-from) {
		return ""
	}
	return fmt.Sprintf("the machine held up the test for %s of %s, and for up to %s at a time",
		formatTime(total), formatTime(to-from), formatTime(longest))
}

// timingViolation records the violation of a guarantee that assumes a responsive machine. If the
// machine was too slow between from and to, it makes the verdict unknown instead.
func (f *findings) timingViolation(h *history.History, subject string, from, to int64, format string, args ...any) {
	if !f.excuse(h, from, to, fmt.Sprintf(format, args...)) {
		f.violation(subject, from, to, nil, format, args...)
	}
}

// excuse reports whether the machine was too slow between from and to. If so, it records the finding
// as unknown.
func (f *findings) excuse(h *history.History, from, to int64, finding string) bool {
	lag := describeLag(h, from, to)
	if lag == "" {
		return false
	}
	f.tooSlow = true
	f.unknown("%s; but %s", finding, lag)
	return true
}

// violatedOtherThan reports whether a checker that is not in expected found a violation.
func (r *Results) violatedOtherThan(expected []string) bool {
	return slices.ContainsFunc(r.Checkers, func(c Result) bool { return c.Valid == False && !slices.Contains(expected, c.Checker) })
}
