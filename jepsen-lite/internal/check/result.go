package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Valid is the verdict of a checker.
type Valid string

// The verdicts.
const (
	// True means that the guarantee held, as far as the history shows.
	True Valid = "true"
	// False means that the guarantee was violated. The result shows where.
	False Valid = "false"
	// Unknown means that the checker could not decide. It counts as a failure.
	Unknown Valid = "unknown"
	// Idle means that the history has nothing for the checker, and the run does not require it.
	Idle Valid = "idle"
)

// Result is the result of one checker.
type Result struct {
	Checker string `json:"checker"` // one of [Names]
	Valid   Valid  `json:"valid"`
	// Why describes the violation, or the reason for an unknown verdict.
	Why string `json:"why,omitempty"`
	// Found is the number of violations that the checker counted. The other fields describe the one
	// that ends first.
	Found int `json:"found,omitempty"`
	// Subject is the identity, lock, server or stream of the violation.
	Subject string `json:"subject,omitempty"`
	// Others lists further servers or streams involved in the violation.
	Others []string `json:"others,omitempty"`
	// Ops is a small set of operations that shows the violation. From and To are its time window.
	Ops  []uint64 `json:"ops,omitempty"`
	From int64    `json:"from,omitempty"`
	To   int64    `json:"to,omitempty"`
	// Looked is the number of items checked, such as operations, holds and writes.
	Looked int           `json:"looked"`
	Took   time.Duration `json:"took_ns"` // the checker's running time
}

// Results holds the results of all checkers.
type Results struct {
	// Valid is False if any checker is false, otherwise Unknown if any is unknown, and otherwise
	// True.
	Valid Valid `json:"valid"`
	// ExpectedToFail is copied from the run. If it is set, Passed reports whether the expected
	// violation was found and every other guarantee held.
	ExpectedToFail bool `json:"expected_to_fail,omitempty"`
	Passed         bool `json:"passed"`
	// TooSlow reports that the run did not pass, but shows no violation either: it missed a time
	// limit while the machine was too slow.
	TooSlow bool `json:"too_slow,omitempty"`
	// Ops is the number of operations. OK, Fail and Unknown break it down by outcome.
	Ops     int `json:"ops"`
	OK      int `json:"ok"`
	Fail    int `json:"fail"`
	Unknown int `json:"unknown"`
	// Faults counts the injected faults.
	Faults FaultCount `json:"faults"`
	// Last is the time of the last event.
	Last     int64    `json:"last"`
	Checkers []Result `json:"checkers"`
}

// findings accumulates the result of one checker.
type findings struct {
	checked       int
	found         int
	first         *Result // the violation to report
	unknownReason string  // set if the verdict is unknown
	tooSlow       bool    // a finding was excused by a slow machine
}

// violation records a violation and returns it, so that the caller can add details. Only the
// violation that ends first is reported.
func (f *findings) violation(subject string, from, to int64, ops []uint64, format string, args ...any) *Result {
	f.found++
	if f.first != nil && f.first.To <= to {
		return &Result{} // discarded
	}
	slices.Sort(ops)
	f.first = &Result{Subject: subject, From: from, To: to, Ops: slices.Compact(ops), Why: fmt.Sprintf(format, args...)}
	return f.first
}

// unknown makes the verdict unknown, unless a violation is also found. The first reason is kept.
func (f *findings) unknown(format string, args ...any) {
	if f.unknownReason == "" {
		f.unknownReason = fmt.Sprintf(format, args...)
	}
}

// result returns the checker's result. If required is true, having nothing to check makes the
// verdict unknown instead of idle.
func (f *findings) result(name string, required bool) Result {
	r := Result{}
	switch {
	case f.found > 0:
		r = *f.first
		r.Valid, r.Found = False, f.found
	case f.unknownReason != "":
		r.Valid, r.Why = Unknown, f.unknownReason
	case f.checked > 0:
		r.Valid = True
	case required:
		r.Valid, r.Why = Unknown, "the history has nothing to check, although this checker is required"
	default:
		r.Valid = Idle
	}
	r.Checker, r.Looked = name, f.checked
	return r
}

// opNumbers returns the numbers of the operations that are not nil.
func opNumbers(list ...*history.Op) []uint64 {
	var numbers []uint64
	for _, op := range list {
		if op != nil {
			numbers = append(numbers, op.Op)
		}
	}
	return numbers
}

// formatTime formats a timestamp or duration for a message.
func formatTime(ns int64) string {
	if ns == history.Never {
		return "never"
	}
	return time.Duration(ns).Round(time.Microsecond).String()
}
