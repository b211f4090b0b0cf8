package main

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/faultrun"
)

func TestSelectRates(t *testing.T) {
	for _, tt := range []struct {
		only, scenario string
		want           int // zero for an error
	}{
		{"", "", 8}, {"none", "", 2}, {"", "split-brain", 3}, {"no-wait", "pauses", 1},
		{"no-wait", "", 0}, {"", "pauses", 0}, {"typo", "pauses", 0},
	} {
		if rates, err := selectRates(tt.only, tt.scenario); len(rates) != tt.want || (err != nil) != (tt.want == 0) {
			t.Errorf("%+v: got %d rates and error %v", tt, len(rates), err)
		}
	}
}

func TestRate_Check(t *testing.T) {
	failed := func(checker string, valid check.Valid) *faultrun.Result {
		return &faultrun.Result{Verdict: "failed", Checkers: []check.Result{{Checker: checker, Valid: valid}}}
	}
	passed, detected := &faultrun.Result{Verdict: faultrun.Passed}, failed("owner", check.False)
	for name, tt := range map[string]struct {
		mutant       string
		usual, other *faultrun.Result
		others       int // of ten runs
		ok           bool
	}{
		"one miss":           {"early-expiry", detected, passed, 1, true},
		"two misses":         {"early-expiry", detected, passed, 2, false},
		"unrelated failures": {"early-expiry", detected, failed("progress", check.False), 2, false},
		"undecided":          {"early-expiry", detected, failed("owner", check.Unknown), 2, false},
		"control passes":     {"none", passed, nil, 0, true},
		"false alarm":        {"none", passed, detected, 1, false},
	} {
		rates, err := selectRates(tt.mutant, "partitions")
		if err != nil {
			t.Fatal(err)
		}
		for range 10 - tt.others {
			rates[0].add(tt.usual)
		}
		for range tt.others {
			rates[0].add(tt.other)
		}
		if err := rates[0].check(); (err == nil) != tt.ok {
			t.Errorf("%s: got %v, want success: %t", name, err, tt.ok)
		}
	}
}
