package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"time"
)

var situationSeed = flag.Uint64("situations.seed", 1, "seed of the generated situations")

// situation is a deployment or a move, while clients use an agent. Its times are at least two seconds
// from each limit that the tree must meet, so the load of the machine decides no result.
type situation struct {
	name     string
	flags    string
	request  string        // runs when the event begins, such as "GET /docs/long/slow?4s"
	repeats  int           // how many copies of it follow, one each second
	hookTime time.Duration // of the deactivate hook
	exitTime time.Duration // after SIGTERM
	move     bool          // the event is a move of all keys, instead of SIGTERM
	forwards bool          // the agent that stops only forwards the request
	entrance string        // the version of the other agent, if it is not that of the owner

	// conflict is a fact of a release that the tree may lack.
	conflict tolerated
}

// tolerated is a fact of a release that has a wrong result as its price.
type tolerated struct{ fact, wrongResult string }

// If long requests overlap, there is no moment at which a service without hooks can save.
var overlapping = tolerated{factOthersServed, "0.3.0 released keys before the service had saved them"}

const (
	withHooks = "--hooks=/berth "
	never     = time.Hour
)

// limitSituations each depend on one limit, or on the order of two steps.
var limitSituations = []situation{
	{name: "download", request: "GET /docs/long/download?12s"},
	{name: "download with a typed default", request: "GET /docs/long/download?12s", flags: "--stop-timeout=10s"},
	{name: "endless download", request: "GET /docs/long/download?1h", exitTime: 3 * time.Second, entrance: "0.3.0"},
	{name: "overlapping streams", request: "POST /docs/long/events?13s", repeats: 10, conflict: overlapping},
	{name: "slow GETs", request: "GET /docs/long/slow?5s", repeats: 7},
	{name: "slow GETs in a move", request: "GET /docs/long/slow?7s", repeats: 5, flags: withHooks, move: true},
	{name: "GET beyond the stop timeout", request: "GET /docs/long/slow?7s", flags: withHooks + "--stop-timeout=5s"},
	{name: "repeated poll", request: "GET /docs/long/slow?6s", flags: "--repeat-get-after=1s"},
	{name: "request near the leave timeout", request: "POST /docs/long/slow?7s", flags: withHooks + "--leave-timeout=9s"},
	{name: "hanging request", request: "POST /docs/long/slow?1h", flags: withHooks + "--leave-timeout=9s", hookTime: time.Second},
	{name: "forwarded request", request: "POST /docs/far/slow?9s", forwards: true, flags: "--leave-timeout=5s --stop-timeout=20s"},
	{name: "slow flush", flags: withHooks + "--leave-timeout=5s --stop-timeout=20s", exitTime: 7 * time.Second},
	{name: "slow save", flags: "--leave-timeout=5s", exitTime: 7 * time.Second},
	{name: "save beyond the stop timeout", exitTime: 13 * time.Second},
	{name: "ignored SIGTERM", flags: "--stop-timeout=3s", exitTime: never},
	{name: "subscription", request: "GET /docs/long/events?1h", entrance: "0.3.0"},
}

// generateSituations combines settings, requests and services at random.
func generateSituations(n int) (list []situation) {
	r := rand.New(rand.NewPCG(*situationSeed, 0))
	for i := range n {
		s := situation{name: fmt.Sprint("generated ", i)}
		for _, choices := range [][]string{
			{"", withHooks},
			{"", "--stop-timeout=10s ", "--stop-timeout=20s "},
			{"", "--leave-timeout=12s ", "--leave-timeout=30s ", "--leave-timeout=1m "},
			{"", "", "--leave-rate=100 ", "--linger=2s "},
			{"", "--hook-timeout=5s ", "--response-timeout=12s ", "--idle-timeout=1m ", "--shutdown-delay=0s "},
		} {
			s.flags += pick(r, choices...)
		}
		s.request = pick(r, "GET ", "POST ") + pick(r, "/docs/long/slow", "/docs/long/download", "/lobby/slow") + pick(r, "?2s", "?7s")
		s.hookTime = pick(r, 0, time.Second)
		s.exitTime = pick(r, 0, 2*time.Second)
		s.move = r.IntN(4) == 0
		s.entrance = pick(r, "", "0.3.0", "0.4.0", treeName)
		list = append(list, s)
	}
	return list
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
