package runner

import (
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// expected returns the shortest run of a scenario that violates a guarantee on purpose.
func expected(t *testing.T, name string) Config {
	t.Helper()
	c := short(t)
	s, ok := Find(name)
	if !ok || len(s.Breaks) == 0 {
		t.Fatalf("Find(%s) has Breaks %v, %t; want a scenario that violates a guarantee", name, s.Breaks, ok)
	}
	c.Scenario, c.Duration = s, nemesis.Certain(s.Faults)
	return c
}

func TestRun_DetectsUnfencedLocks(t *testing.T) {
	longtest.Skip(t)
	checkPasses(t, expected(t, "locks-unfenced"))
}

func TestRun_DetectsLostUpdates(t *testing.T) {
	longtest.Skip(t)
	c := expected(t, "updates-unclaimed")
	c.Duration = DurationMin
	checkPasses(t, c)
}

func TestVerdict_MissingExpectedViolation(t *testing.T) {
	for _, x := range []struct {
		valid        check.Valid
		passed, says bool
	}{{check.True, true, false}, {check.True, false, true}, {check.False, false, true}, {check.False, true, true}} {
		r := &check.Results{ExpectedToFail: true, Passed: x.passed, Checkers: []check.Result{{Checker: "order", Valid: x.valid}}}
		if line := Verdict(r); (line != "") != x.says {
			t.Errorf("%+v: Verdict = %q, want a message: %t", x, line, x.says)
		}
	}
}
