package main

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// The report shows the first failure message of a test, not the lines around it.
func TestFirstTestFailure(t *testing.T) {
	for out, want := range map[string]string{
		"--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/b (0.00s)\n        a_test.go:7: 3, want 4\n        a_test.go:8: 4, want 5\nFAIL\n": "a_test.go:7: 3, want 4",
		"panic: deadlock [recovered]\n\ngoroutine 1": "panic: deadlock [recovered]",
		"FAIL\n": "it failed",
	} {
		if got := firstTestFailure(out); got != want {
			t.Errorf("%q: %q, want %q", out, got, want)
		}
	}
}

// If a mutant has a Refusal, an aborted run detects it only if the output contains that text.
func TestDetect_AbortNeedsRefusalText(t *testing.T) {
	for _, x := range []struct {
		refusal, out  string
		checkers      []string
		checker, line string
	}{
		{"is overwritten", "panic: cart/0 is overwritten\n\ngoroutine 1", []string{"order", "run"}, "run", "panic: cart/0 is overwritten"},
		{"is overwritten", "panic: something else\n", []string{"order", "run"}, "", ""},
		{"is overwritten", "panic: cart/0 is overwritten\n", []string{"order"}, "", ""},
		{"is overwritten", "seed 1: order: false: time went back\npanic: cart/0 is overwritten\n", []string{"order", "run"}, "order", "time went back"},
		{"", "panic: something else\n", []string{"run"}, "run", "panic: something else"},
		{"", "PASS\n", []string{"run"}, "", ""},
	} {
		checker, line := detect(&mutants.Mutant{Checkers: x.checkers, Refusal: x.refusal}, x.out)
		if checker != x.checker || line != x.line {
			t.Errorf("%+v: detect = %q, %q; want the case's checker and line", x, checker, line)
		}
	}
}
