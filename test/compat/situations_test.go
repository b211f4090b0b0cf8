package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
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

	late      string // a request for another key, which follows lateAfter after the event
	lateAfter time.Duration
	rejected  int           // how many other keys have had status 401
	saveBy    time.Duration // when a supervisor would kill the agent

	required []string // facts that the tree must have, even if no release does
	conflict conflict
}

// tolerated is a fact of a release that has a wrong result as its price.
type tolerated struct{ fact, wrongResult string }

// conflict lists facts of releases that the tree may lack, because a priority of the agent wins.
type conflict struct {
	facts       []string
	wins        priority
	wrongResult string // the price of those facts
}

// priority is one of those in docs/limits.md#shutdown-of-an-agent.
type priority string

const (
	noSaveIsLost   priority = "1. No save is lost"
	noRequestFails priority = "2. No admitted request fails"
	nobodyWaits    priority = "3. Nobody waits"
)

var (
	// If long requests overlap, there is no moment at which a service without hooks can save.
	overlapping = conflict{[]string{factOthersServed}, noSaveIsLost, "0.3.0 released keys before the service had saved them"}
	lateSave    = conflict{[]string{factOneCompletes, factAllComplete, factOthersServed}, noSaveIsLost, "0.3.0 and 0.5.0 began the save only at the end of --leave-timeout"}
	lateRequest = conflict{[]string{factOthersServed}, noRequestFails, "0.5.0 admitted requests that the save then cut, and 0.3.0 did not wait for the save"}
	endedPoll   = conflict{[]string{factOthersServed}, nobodyWaits, "without --poll, the poll continued and its key waited"}
	keptMissing = conflict{[]string{"state survives the status 404"}, noRequestFails, "0.3.0 and 0.5.0 kept the key, so no other copy could create it"}
)

const (
	withHooks = "--hooks=/berth "
	never     = time.Hour
)

// limitSituations each depend on one limit, or on the order of two steps.
var limitSituations = []situation{
	{name: "download", request: "GET /docs/long/download?12s"},
	{name: "download with a typed default", request: "GET /docs/long/download?12s", flags: "--stop-timeout=10s"},
	{name: "endless download", request: "GET /docs/long/download?1h", exitTime: 2 * time.Second, entrance: "0.3.0"},
	{name: "overlapping streams", request: "POST /docs/long/events?13s", repeats: 10, conflict: overlapping},
	{name: "slow GETs", request: "GET /docs/long/slow?5s", repeats: 7},
	{name: "slow GETs in a move", request: "GET /docs/long/slow?7s", repeats: 5, flags: withHooks, move: true},
	{name: "GET beyond the stop timeout", request: "GET /docs/long/slow?7s", flags: withHooks + "--stop-timeout=5s"},
	{name: "repeated poll", request: "GET /docs/long/slow?6s", flags: "--repeat-get-after=1s"},
	{name: "request near the leave timeout", request: "POST /docs/long/slow?7s", flags: withHooks + "--leave-timeout=9s", conflict: lateSave},
	{name: "hanging request", request: "POST /docs/long/slow?1h", flags: withHooks + "--leave-timeout=15s", hookTime: time.Second},
	{name: "forwarded request", request: "POST /docs/far/slow?9s", forwards: true, flags: "--leave-timeout=5s --stop-timeout=20s"},
	{name: "slow flush", flags: withHooks + "--leave-timeout=5s --stop-timeout=20s", exitTime: 7 * time.Second},
	{name: "slow save", flags: "--leave-timeout=5s", exitTime: 7 * time.Second},
	{name: "save beyond the stop timeout", exitTime: 13 * time.Second},
	{name: "ignored SIGTERM", flags: "--stop-timeout=3s", exitTime: never},
	{name: "subscription", request: "GET /docs/long/events?1h", entrance: "0.3.0"},
	{
		name: "short grace period", request: "GET /docs/long/download?1h", flags: "--leave-timeout=8s",
		exitTime: 2 * time.Second, saveBy: 9 * time.Second, required: []string{factSavedInTime}, conflict: lateRequest,
	},
	{
		name: "grace period with a typed default", request: "GET /docs/long/download?1h", flags: "--leave-timeout=30s --stop-timeout=25s",
		saveBy: 30 * time.Second, required: []string{factSavedInTime}, conflict: lateRequest,
	},
	{
		name: "short stop timeout", request: "GET /docs/long/download?1h", flags: "--stop-timeout=5s",
		saveBy: 8 * time.Second, required: []string{factSavedInTime}, conflict: lateRequest,
	},
	{
		name: "late request", request: "GET /docs/long/download?17s",
		late: "POST /docs/far/slow?9s", lateAfter: 13 * time.Second, required: []string{factAllComplete, factLateCompletes},
	},
	{
		name: "longer stop timeout", request: "POST /docs/long/slow?16s", flags: "--leave-rate=1000 --stop-timeout=11s",
		required: []string{factAllComplete},
	},
	{
		name: "declared poll", request: "POST /docs/long/slow?1h", flags: "--poll=/docs/{key}/slow",
		saveBy: 5 * time.Second, required: []string{factSavedInTime}, conflict: endedPoll,
	},
	{
		name: "declared feed", request: "GET /docs/long/download?1h", flags: "--poll=/docs/{key}/download",
		saveBy: 5 * time.Second, required: []string{factSavedInTime}, conflict: endedPoll,
	},
	{
		name: "rejected keys", flags: withHooks + "--max-hooks=1", rejected: 40, hookTime: 300 * time.Millisecond,
		saveBy: 6 * time.Second, required: []string{factSavedInTime, factNoWriteLost},
	},
}

// generateSituations combines settings, requests and services at random.
func generateSituations(n int) (list []situation) {
	r := rand.New(rand.NewPCG(*situationSeed, 0))
	for i := range n {
		s := situation{name: fmt.Sprint("generated ", i)}
		for _, choices := range [][]string{
			{"", withHooks},
			{"", "--stop-timeout=10s ", "--stop-timeout=20s "},
			{"", "--leave-timeout=15s ", "--leave-timeout=30s ", "--leave-timeout=1m "},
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
		if leavesOnlyOneStep(s.flags) {
			s.conflict = lateRequest
		}
		list = append(list, s)
	}
	return list
}

// leavesOnlyOneStep reports whether generated flags leave requests at most --stop-timeout, so that an
// agent whose keys stop together can admit none after the signal.
func leavesOnlyOneStep(flags string) bool {
	has := func(flag string) bool { return strings.Contains(flags, flag) }
	isTight := has("--leave-timeout=15s") || (has("--leave-timeout=30s") && has("--stop-timeout=20s"))
	return isTight && !has(withHooks) && !has("--leave-rate")
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
