package rebalance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"
)

// workload describes an hour of a fleet's life. A [replay] runs it.
type workload struct {
	seed uint64
	// weights has the weight of each machine. The first machines have members from the start, and
	// scaling out adds the others.
	weights []uint32
	members int

	keys     int
	idle     float64 // the part of the keys that only a job requests
	rate     float64 // requests per second for each of the first members
	exponent float64 // of Zipf's law
	hot      float64 // the part of the requests that the busiest key gets on top of that

	// Every shiftEvery, unless that is zero, each of the shifting busiest keys swaps its rate with
	// a random key.
	shiftEvery time.Duration
	shifting   int

	// Every jobEvery, unless that is zero, a job requests each key once, which takes jobTakes.
	jobEvery, jobTakes time.Duration

	// callersWait indicates that callers wait for each response, so a busy member gets fewer requests.
	callersWait bool

	// From faultAt on, the member on the machine faulty can serve only faultyShares. With zero it
	// is unreachable. faulty is negative if all are healthy.
	faulty       int
	faultAt      time.Duration
	faultyShares float64

	events []event
}

type event struct {
	what eventType
	at   time.Duration
}

type eventType string

const (
	rollout      eventType = "a rollout"
	drain        eventType = "a drain"
	scaleOut     eventType = "scaling out"
	leaderChange eventType = "a leader change"
)

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func drawWorkload(seed uint64) workload {
	r := rand.New(rand.NewPCG(seed, 1))
	minutes := func(from, to int) time.Duration { return time.Duration(from+r.IntN(to-from)) * time.Minute }
	l := workload{
		seed:        seed,
		members:     oneOf(r, 3, 4, 4, 6, 8, 12),
		idle:        oneOf(r, 0, 0, 0.5, 0.8),
		rate:        oneOf(r, 10.0, 40, 200),
		exponent:    oneOf(r, 0, 0.5, 0.7, 0.9, 1.1),
		hot:         oneOf(r, 0, 0, 0.15, 0.3),
		callersWait: r.IntN(3) == 0,
		faulty:      -1,
	}
	l.keys = l.members * oneOf(r, 50, 100)
	if r.IntN(2) == 0 {
		l.shiftEvery = oneOf[time.Duration](r, 40, 60, 90, 120, 180, 300, 600) * time.Second
		l.shifting = oneOf(r, 1, 1, 10)
	}
	if r.IntN(3) == 0 {
		l.jobEvery = oneOf[time.Duration](r, 15, 30, 60, 60, 300) * time.Second
		l.jobTakes = oneOf(r, keepaliveEvery, ttl)
	}

	machines := l.members
	for _, what := range []eventType{rollout, drain, scaleOut, leaderChange} {
		if r.IntN(4) != 0 {
			continue
		}
		l.events = append(l.events, event{what, minutes(5, 45)})
		if what == scaleOut {
			machines += 1 + r.IntN(l.members/2)
		}
	}
	heaviest := oneOf(r, 1, 1, 3)
	for range machines {
		l.weights = append(l.weights, uint32(1+r.IntN(heaviest)))
	}
	if r.IntN(5) < 2 {
		l.faulty = oneOf(r, 0, machines-1) // the last one may be new, and so have no keys
		l.faultAt = oneOf(r, 0, minutes(1, 30))
		l.faultyShares = oneOf(r, 0, 0, 0.3, 0.6)
	}
	return l
}

// steady returns the workload's fleet and skew without anything that changes or fails.
func (l workload) steady() workload {
	l.shiftEvery, l.jobEvery, l.callersWait, l.faulty, l.events = 0, 0, false, -1, nil
	return l
}

// ratesByRank returns the requests per second of each key, busiest first.
func (l workload) ratesByRank() []float64 {
	rates := make([]float64, l.keys)
	active := rates[:int(float64(l.keys)*(1-l.idle))]
	sum := 0.0
	for rank := range active {
		active[rank] = math.Pow(float64(rank+1), -l.exponent)
		sum += active[rank]
	}
	total := l.rate * float64(l.members)
	for rank := range active {
		active[rank] *= (1 - l.hot) * total / sum
	}
	rates[0] += l.hot * total
	return rates
}

// String describes the workload in words.
func (l workload) String() string {
	var parts []string
	say := func(format string, args ...any) { parts = append(parts, fmt.Sprintf(format, args...)) }
	total := l.rate * float64(l.members)
	say("%d members with the weights %v", l.members, l.weights[:l.members])
	say("%d keys, %.0f%% idle", l.keys, 100*l.idle)
	say("%.0f requests a second, Zipf %v, %.0f%% for the busiest key", total, l.exponent, 100*l.ratesByRank()[0]/total)
	if l.shiftEvery != 0 {
		say("the busiest %d change every %v", l.shifting, l.shiftEvery)
	}
	if l.jobEvery != 0 {
		say("a job requests all keys in %v, every %v", l.jobTakes, l.jobEvery)
	}
	if l.callersWait {
		say("callers wait for responses")
	}
	switch {
	case l.faulty < 0:
	case l.faultyShares == 0:
		say("member %d is unreachable from %v", l.faulty+1, l.faultAt)
	default:
		say("member %d can serve only %v shares from %v", l.faulty+1, l.faultyShares, l.faultAt)
	}
	for _, e := range l.events {
		if e.what == scaleOut {
			say("%s by the weights %v at %v", e.what, l.weights[l.members:], e.at)
		} else {
			say("%s at %v", e.what, e.at)
		}
	}
	return fmt.Sprintf("seed %d: %s", l.seed, strings.Join(parts, "; "))
}
