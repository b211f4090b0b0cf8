package nemesis

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// gapMin and gapMax bound the time between two faults. With shorter gaps the cluster would
	// never recover, and so would do no work that could go wrong. Longer gaps waste time, because
	// most bugs appear within seconds of a change.
	gapMin = 300 * time.Millisecond
	gapMax = 1500 * time.Millisecond
	// One gap in longGapOdds is extended by up to longGapExtra.
	longGapOdds  = 4
	longGapExtra = 2 * time.Second
	// stepsMax limits the number of steps in one lane of a plan.
	stepsMax = 10_000
)

// Plan returns the steps for a fault phase of the given duration. Every step ends within the
// duration. An empty menu yields no steps.
//
// If together is false, one fault is in progress at a time. If it is true, two lanes of faults run
// concurrently. Each lane starts with a different half of the menu, so that a short run has faults
// from both halves.
func Plan(menu []Fault, together bool, seed uint64, duration time.Duration) []Step {
	if len(menu) == 0 {
		return nil
	}
	all, half := len(menu), len(menu)/2
	rng := rand.New(rand.NewPCG(seed, 1))
	if !together {
		return planLane(menu, rng.Perm(all), rng, duration)
	}
	steps := planLane(menu, slices.Concat(permRange(rng, 0, half), permRange(rng, half, all)), rng, duration)
	rng = rand.New(rand.NewPCG(seed, 2))
	steps = append(steps, planLane(menu, slices.Concat(permRange(rng, half, all), permRange(rng, 0, half)), rng, duration)...)
	slices.SortStableFunc(steps, func(a, b Step) int { return int(a.At - b.At) })
	return steps
}

// PlanRounds returns steps that do not overlap. Each round has every fault of the menu once, in a
// random order. Rounds begin until the duration has passed, so the last one may end after it.
func PlanRounds(menu []Fault, seed uint64, duration time.Duration) (steps []Step) {
	rng := rand.New(rand.NewPCG(seed, 1))
	for at := time.Duration(0); at < duration && len(menu) > 0; {
		for _, i := range rng.Perm(len(menu)) {
			lasts := randomDuration(rng, menu[i].Least, menu[i].Most)
			steps = append(steps, Step{menu[i], at, lasts, rng.Uint64()})
			at += lasts + gapMax
		}
	}
	return steps
}

// permRange returns a random permutation of the integers in [from, to).
func permRange(rng *rand.Rand, from, to int) []int {
	order := rng.Perm(to - from)
	for i := range order {
		order[i] += from
	}
	return order
}

// LeftOut returns the faults in menu that no step uses.
func LeftOut(menu []Fault, steps []Step) []Fault {
	return slices.DeleteFunc(slices.Clone(menu), func(f Fault) bool {
		return slices.ContainsFunc(steps, func(s Step) bool { return s.Fault == f })
	})
}

// Certain returns the shortest duration for which a plan of menu has at least one step, whatever
// the seed.
func Certain(menu []Fault) time.Duration {
	longest := time.Duration(0)
	for _, f := range menu {
		longest = max(longest, f.Most)
	}
	return gapMin + longest
}

// planLane returns steps that do not overlap. The first steps follow order, so that no fault
// repeats before each has occurred once. Later steps are chosen at random.
func planLane(menu []Fault, order []int, rng *rand.Rand, duration time.Duration) []Step {
	var steps []Step
	at := randomDuration(rng, 0, gapMin)
	for len(steps) < stepsMax {
		i := rng.IntN(len(menu))
		if len(steps) < len(order) {
			i = order[len(steps)]
		}
		f := menu[i]
		lasts := randomDuration(rng, f.Least, f.Most)
		draw := rng.Uint64()
		if at+lasts > duration {
			return steps
		}
		steps = append(steps, Step{f, at, lasts, draw})
		at += lasts + randomDuration(rng, gapMin, gapMax)
		if rng.IntN(longGapOdds) == 0 {
			at += randomDuration(rng, 0, longGapExtra)
		}
	}
	return steps
}

// randomDuration returns a random duration in [least, most), or least if the range is empty.
func randomDuration(rng *rand.Rand, least, most time.Duration) time.Duration {
	if most <= least {
		return least
	}
	return least + time.Duration(rng.Int64N(int64(most-least)))
}
