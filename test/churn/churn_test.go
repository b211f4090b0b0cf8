package churn

import (
	"flag"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/underrace"
	"github.com/berth/berth/snapshot"
)

var rounds = flag.Int("rounds", longtest.Rounds(10, 2), "rounds of the first history; each replaces a member, a caller and a server")

const (
	// quietTime is how long the world rests before a count. Leases and idle connections expire in it.
	quietTime = 150 * time.Second
	// noise is how much a count may grow without suspicion. So the short history finds a leak in every
	// other round, and a longer one finds rarer leaks.
	noise = 8
	// confirmations is how many more times a count must grow before the test fails.
	confirmations = 2
	// roundsMax keeps the history, with its confirmations, within a cluster's limit on server names.
	roundsMax = snapshot.ServersMax / (10 + 9*confirmations)
)

// limited lists the types and fields that keep history on purpose, each up to a limit that a test this short
// does not reach. A name stands for all that begin with it.
var limited = []string{
	// Recent events, and their encodings for watches.
	"events.", "pastevents.", "watch.encodedEventCache",
	// The replicated state's results for retries, times of log entries, crash records and names of removed servers.
	"snapshot.results", "snapshot.resultIndex", "snapshot.timeline", "snapshot.crashes", "snapshot.Editor.crashDeadlines",
	"snapshot.dict[github.com/berth/berth/snapshot.Server]", "bootstrap.hello", "bootstrap.peerTable.lastAddress",
	// The leader's hints.
	"displaced.recentSet", "isolation.host.recent", "fsm.planCache.changed",
	// Free lists, which grow to the peak of the concurrent work.
	"snapshot.Editor.free", "fsm.Machine.spares",
	// Tables that drop their old entries when they get a new one.
	"throttle.Limiter[string].keys", "lease.Brake.deaths", "diagnosis.requestLog.minutes",
}

func TestChurn(t *testing.T) {
	if underrace.On {
		t.Skip("the census reads the memory of blocked goroutines without their locks")
	}
	if testing.Short() {
		t.Skip("slow")
	}
	if *rounds < 1 || *rounds > roundsMax {
		t.Fatalf("invalid -rounds %d: must be 1 to %d", *rounds, roundsMax)
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		short, long := *rounds, 10**rounds
		before, after := w.countAfter(short), w.countAfter(long)
		for action, err := range w.outcomes {
			if err != nil {
				t.Errorf("%s: never succeeded: %v", action, err)
			}
		}
		for _, name := range []string{"goroutines", "connections"} {
			t.Logf("%s: %d after %d rounds, %d after %d", name, before[name], short, after[name], long)
		}
		// A pool that fills up stops growing, and a leak does not. So a suspect gets more history.
		suspects, last := grown(slices.Sorted(maps.Keys(after)), before, after), after
		for i := 0; i < confirmations && len(suspects) > 0; i++ {
			t.Logf("suspects after %d rounds: %v", w.rounds, suspects)
			next := w.countAfter(w.rounds + long - short)
			suspects, last = grown(suspects, last, next), next
		}
		for _, name := range suspects {
			t.Errorf("%s keeps growing: %d after %d rounds, %d after %d, %d after %d",
				name, before[name], short, after[name], long, last[name], w.rounds)
		}
	})
}

// grown returns those of the names whose counts have grown by more than the noise.
func grown(names []string, before, after map[string]int) []string {
	return slices.DeleteFunc(names, func(name string) bool { return after[name] <= before[name]+noise })
}

// countAfter extends the history to the given number of rounds, and counts what the survivors then hold.
func (w *world) countAfter(rounds int) map[string]int {
	for w.rounds < rounds {
		w.round()
	}
	w.tasks.Wait()
	w.makeLeader("s1") // a leader holds more than a follower
	synctest.Sleep(quietTime)
	isLimited := func(name string) bool {
		return slices.ContainsFunc(limited, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	}
	counts := count(isLimited, w.survivor, w.session, w.cluster.Servers[0].Node, w.cluster.Servers[1].Node)
	counts["goroutines"] = runtime.NumGoroutine()
	counts["connections"] = int(w.connections.Load())
	return counts
}
