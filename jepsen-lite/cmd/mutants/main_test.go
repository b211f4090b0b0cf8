package main

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/mutants"
)

// The seeds that found mutants are those of the table, and begin.
func TestOrder_SeedThatIsKnown_Begins(t *testing.T) {
	for _, x := range []struct {
		budget, known uint64
		want          []uint64
	}{{3, 0, []uint64{1, 2, 3}}, {3, 1, []uint64{1, 2, 3}}, {3, 3, []uint64{3, 1, 2}}, {2, 7, []uint64{1, 2}}} {
		if got := order(x.budget, x.known); !slices.Equal(got, x.want) {
			t.Errorf("%d seeds, %d known: %v, want %v", x.budget, x.known, got, x.want)
		}
	}
}

// A sample is of mutants that must be found: those that only real processes find are among them where there can be such.
func TestInTurn_OfAll_AreThoseThatMustBeFound(t *testing.T) {
	h := hunt{sample: 1000}
	for _, h.processes = range []bool{false, true} {
		some := h.inTurn(everyone(), time.Now())
		if len(some) < 40 {
			t.Errorf("%d of %d mutants must be found", len(some), len(everyone()))
		}
		for _, m := range some {
			if m.Test == "" && (m.Gap != "" || m.Scenario != "" && !h.processes) || m.Name == unbroken.Name {
				t.Errorf("%s is one of them", m.Name)
			}
		}
		if slices.ContainsFunc(some, func(m mutants.Mutant) bool { return m.Name == "no-directory-sync" }) != h.processes {
			t.Errorf("with real processes %t: is no-directory-sync found by anything else?", h.processes)
		}
	}
	if h.sample = 0; len(h.inTurn(everyone(), time.Now())) != len(everyone()) {
		t.Error("some are missing of all")
	}
}

// Runs that follow one another turn by turn try all mutants, and so do those at the same time of each day.
func TestInTurn_RunAfterRun_AllAreTried(t *testing.T) {
	all := len((&hunt{sample: 1000, processes: true}).inTurn(everyone(), time.Now()))
	for _, sample := range []int{6, 3} {
		h, parts := hunt{sample: sample, processes: true}, (all+sample-1)/sample
		for _, every := range []time.Duration{24 * time.Hour / turnsADay, 24 * time.Hour} {
			tried := map[string]bool{}
			for i := range parts {
				some := h.inTurn(everyone(), time.Unix(1_800_000_000, 0).Add(time.Duration(i)*every))
				if len(some) > sample || len(some) < sample-1 {
					t.Errorf("%d are tried at a time, want %d", len(some), sample)
				}
				for _, m := range some {
					tried[m.Name] = true
				}
			}
			if len(tried) != all {
				t.Errorf("%d at a time, every %v: %d runs have tried %d of %d", sample, every, parts, len(tried), all)
			}
		}
	}
}

// Who names a mutant that there is not is told so: nothing that was tried is nothing that was found.
func TestNamed_UnknownName_IsRefused(t *testing.T) {
	if list, err := named(everyone(), ""); err != nil || len(list) != len(everyone()) {
		t.Errorf("no name: %d, %v", len(list), err)
	}
	if list, err := named(everyone(), "early-expiry,none"); err != nil || len(list) != 2 || list[0].Name != "early-expiry" || list[1].Name != unbroken.Name {
		t.Errorf("two names: %+v, %v", list, err)
	}
	for _, names := range []string{"early", "early-expiry,,none", "none,x"} {
		if list, err := named(everyone(), names); err == nil {
			t.Errorf("%q: %d, and no error", names, len(list))
		}
	}
}

// Whatever a berth without a fault stumbles over would be found in each mutant.
func TestSees_UnbrokenBerthStumbles_IsFound(t *testing.T) {
	for _, out := range []string{
		"panic: cart/0 is overwritten at barrier 7\n", "    sim_test.go:82: seed 3: log: unknown: the log is damaged\n--- FAIL: TestSeeds\n",
		"fatal error: all goroutines are asleep - deadlock!\n",
	} {
		if checker, _ := sees(&unbroken, out); checker == "" {
			t.Errorf("nothing is found in %q", out)
		}
	}
	if checker, why := sees(&unbroken, "--- PASS: TestSeeds (1.00s)\nPASS\n"); checker != "" {
		t.Errorf("%s finds %s", checker, why)
	}
}
