package main

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// A recorded seed runs first.
func TestSeedOrder_RecordedSeedFirst(t *testing.T) {
	for _, x := range []struct {
		budget, known uint64
		want          []uint64
	}{{3, 0, []uint64{1, 2, 3}}, {3, 1, []uint64{1, 2, 3}}, {3, 3, []uint64{3, 1, 2}}, {2, 7, []uint64{1, 2}}} {
		if got := seedOrder(x.budget, x.known, false); !slices.Equal(got, x.want) {
			t.Errorf("%d seeds, %d known: %v, want %v", x.budget, x.known, got, x.want)
		}
	}
	if got, want := seedOrder(3, 350, true), []uint64{350, 343, 357}; !slices.Equal(got, want) {
		t.Errorf("incidents: got %v, want %v", got, want)
	}
}

// A sample contains only mutants that must be detected. It includes those that need real processes
// only if the machine can run them.
func TestSample_OnlyDetectableMutants(t *testing.T) {
	h := search{sample: 1000}
	for _, h.processes = range []bool{false, true} {
		some := h.sampleFor(allMutants(), time.Now())
		if len(some) < 40 {
			t.Errorf("the sample has %d of %d mutants, want at least 40", len(some), len(allMutants()))
		}
		for _, m := range some {
			if m.Test == "" && (m.Gap != "" || m.Scenario != "" && !h.processes) || m.Name == control.Name {
				t.Errorf("the sample has %s, want only detectable mutants", m.Name)
			}
		}
		if slices.ContainsFunc(some, func(m mutants.Mutant) bool { return m.Name == "no-directory-sync" }) != h.processes {
			t.Errorf("real processes %t: want no-directory-sync in the sample only with them", h.processes)
		}
	}
	h.sample = 0
	if len(h.sampleFor(allMutants(), time.Now())) != len(allMutants()) {
		t.Error("a sample of 0 omits mutants, want all")
	}
}

// Consecutive samples cover all mutants, and so do samples taken at the same time every day.
func TestSample_CoversAllMutants(t *testing.T) {
	all := len((&search{sample: 1000, processes: true}).sampleFor(allMutants(), time.Now()))
	for _, sample := range []int{6, 3} {
		h, parts := search{sample: sample, processes: true}, sampleCount(all, sample)
		for _, every := range []time.Duration{24 * time.Hour / rotationsPerDay, 24 * time.Hour} {
			tried := map[string]bool{}
			for i := range parts {
				some := h.sampleFor(allMutants(), time.Unix(1_800_000_000, 0).Add(time.Duration(i)*every))
				if len(some) > sample || len(some) < sample-1 {
					t.Errorf("%d are tried at a time, want %d", len(some), sample)
				}
				for _, m := range some {
					tried[m.Name] = true
				}
			}
			if len(tried) != all {
				t.Errorf("sample of %d every %v: %d runs tried %d mutants, want %d", sample, every, parts, len(tried), all)
			}
		}
	}
}

// An unknown name is an error, so that a typo cannot pass by testing nothing.
func TestSelectByName_RejectsUnknown(t *testing.T) {
	if list, err := selectByName(allMutants(), ""); err != nil || len(list) != len(allMutants()) {
		t.Errorf("no name: got %d mutants, %v; want all", len(list), err)
	}
	if list, err := selectByName(allMutants(), "early-expiry,none"); err != nil || len(list) != 2 || list[0].Name != "early-expiry" || list[1].Name != control.Name {
		t.Errorf("two names: got %+v, %v; want those two", list, err)
	}
	for _, names := range []string{"early", "early-expiry,,none", "none,x"} {
		if list, err := selectByName(allMutants(), names); err == nil {
			t.Errorf("%q: got %d mutants, want an error", names, len(list))
		}
	}
}

// Any failure of the unmodified code counts, because it would also occur in every mutant.
func TestDetect_AnyFailureOfControl(t *testing.T) {
	for _, out := range []string{
		"panic: cart/0 is overwritten at barrier 7\n", "    sim_test.go:82: seed 3: log: unknown: the log is damaged\n--- FAIL: TestSeeds\n",
		"fatal error: all goroutines are asleep - deadlock!\n",
	} {
		if checker, _ := detect(&control, out); checker == "" {
			t.Errorf("detect(%q) found nothing, want a failure", out)
		}
	}
	if checker, why := detect(&control, "--- PASS: TestSeeds (1.00s)\nPASS\n"); checker != "" {
		t.Errorf("detect of a passing run = %s, %s; want nothing", checker, why)
	}
}
