package runner

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// The first step takes three seconds, although the plan allows it one.
func TestRunSteps_LateStep(t *testing.T) {
	const s = time.Second
	steps := []nemesis.Step{{At: 0}, {At: 1 * s}, {At: 5 * s}}
	notWhole := errors.New("not whole again")
	for name, tt := range map[string]struct {
		inTurn bool
		first  error
		want   []time.Duration
	}{
		"on schedule":             {false, nil, []time.Duration{0, 1 * s, 5 * s}},
		"sequential":              {true, nil, []time.Duration{0, 3 * s, 5 * s}},
		"sequential, first fails": {true, notWhole, []time.Duration{0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			var mu sync.Mutex
			var began []time.Duration
			err := runSteps(t.Context(), steps, 6*s, tt.inTurn, func(number uint64, _ nemesis.Step) error {
				mu.Lock()
				began = append(began, time.Since(begin))
				mu.Unlock()
				if number > 1 {
					return nil
				}
				time.Sleep(3 * s)
				return tt.first
			})
			if !errors.Is(err, tt.first) || !slices.Equal(began, tt.want) {
				t.Errorf("%s: steps began at %v, want %v: %v", name, began, tt.want, err)
			}
		})
	}
}

func TestPlan_HasEveryFault(t *testing.T) {
	const seeds = 20
	var total time.Duration
	required := map[nemesis.Fault]bool{}
	for _, s := range Scenarios() {
		for seed := range uint64(seeds) {
			c := Config{Scenario: s, Seed: seed}
			c.withDefaults()
			plan, length := c.plan(), c.Duration
			planned := map[string]bool{}
			for _, step := range plan {
				planned[step.Fault.String()] = true
				length = max(length, step.At+step.Lasts)
			}
			total += length
			for _, f := range s.Faults {
				required[f] = required[f] || c.everyFault
				if !s.Sampled && !planned[f.String()] {
					t.Errorf("%s, seed %d: plan = %v, want %v in it", s.Name, seed, plan, f)
				}
			}
		}
	}
	for f, ok := range required {
		if !ok {
			t.Errorf("%v is only sampled, want a scenario that must inject it", f)
		}
	}
	t.Logf("the fault phases of all scenarios take %v on average", (total / seeds).Round(time.Second))
}

func TestPlan_WitnessedStepsDisplaceNoFault(t *testing.T) {
	s, _ := Find("partitions")
	for seed := range uint64(50) {
		c := Config{Scenario: s, Duration: 30 * time.Second, Seed: seed}
		want := len(firstSteps(nemesis.Plan(s.Faults, false, seed, c.Duration)))
		if got := len(firstSteps(c.plan())); got < want {
			t.Errorf("seed %d: got %d different faults, want %d", seed, got, want)
		}
	}
}

// A fixed duration has the witnessed steps that fit, and the shortest ones stay valid.
func TestPlan_WitnessedWithinDuration(t *testing.T) {
	s, _ := Find("partitions")
	for duration, want := range map[time.Duration]int{3800 * ms: 0, 20 * time.Second: 0, 5 * time.Minute: 7} {
		c := Config{Scenario: s, Duration: duration, Root: "runs", Binary: "berth"}
		c.withDefaults()
		if err := c.Validate(); err != nil || c.requiresRisk() {
			t.Errorf("%v: got error %v and requiresRisk %t, want neither", duration, err, c.requiresRisk())
		}
		plan := c.plan()
		last := plan[len(plan)-1]
		if got := len(c.witnessedSteps()); got != want || last.At+last.Lasts > duration {
			t.Errorf("%v: %d witnessed steps in %v, want %d and an end in time", duration, got, plan, want)
		}
	}
}

// The halving was injected, the cut succeeds when it is repeated, and the transfer never does.
func TestRetrySteps(t *testing.T) {
	var plan []nemesis.Step
	for _, kind := range []nemesis.Kind{nemesis.Halve, nemesis.Cut, nemesis.Transfer, nemesis.Transfer} {
		plan = append(plan, nemesis.Step{Fault: nemesis.Fault{Kind: kind}})
	}
	var injected sync.Map
	injected.Store("halve", true)
	var got []string
	err := retrySteps(plan, &injected, func(number uint64, s nemesis.Step) error {
		got = append(got, fmt.Sprint(number, " ", s.Kind))
		injected.Store("cut", true)
		return nil
	})
	if want := []string{"5 cut", "6 transfer", "7 transfer", "8 transfer"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("repeated %v with error %v, want %v", got, err, want)
	}
}
