package bench

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

var dueKeys = flag.Int("due", 10_000, "how many keys become due together")

// idleTimeout releases the keys before they are due.
const idleTimeout = 2 * time.Second

var timerFrameworks = []framework{
	{name: "express", program: []string{"node", proctest.RepoPath("test/database/state/bench/timers.js")}},
	{name: "fastapi", program: []string{"/usr/bin/python3", proctest.RepoPath("test/database/state/bench/timers.py")}},
}

// BenchmarkStateDeadlines reports the rate of writes that each postpone a deadline, as a multiple of
// that without the options. It then reports how long many keys take that become due together.
func BenchmarkStateDeadlines(b *testing.B) {
	s := newSite(b)
	for _, f := range timerFrameworks {
		b.Run(f.name, func(b *testing.B) {
			l := proctest.New(b)
			timed := s.startTimers(l, f, "deadline")
			b.Run("postpone", func(b *testing.B) {
				plain := s.startTimers(proctest.New(b), f, "plain")
				s.compare(b, oneKey, []service{{name: "plain", addresses: addressesOf(plain)}, {name: "deadline", addresses: addressesOf(timed)}})
			})
			b.Run("due-together", func(b *testing.B) {
				var longest, slowest time.Duration
				for b.Loop() {
					took, slowestOther := s.expireTogether(b, timed)
					longest, slowest = max(longest, took), max(slowest, slowestOther)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(longest.Seconds(), "s-until-handled")
				b.ReportMetric(slowest.Seconds(), "s-slowest-other-request")
			})
		})
	}
}

// startTimers starts the instances of timers.js or timers.py, with TLS between their agents.
func (s *site) startTimers(l *proctest.Lab, f framework, mode string, flags ...string) (agents []*proctest.Agent) {
	l.Servers = s.lab.Servers
	kind := f.name + "-" + mode
	f.program = slices.Concat(f.program, []string{mode})
	flags = slices.Concat(flags, s.issue(kind, "--role=member"), []string{"--route", kind + "=/carts/{key}", "--idle-timeout", idleTimeout.String()})
	command := func(port string) []string { return f.command("berth", port, s.url) }
	for i := range instances {
		agent := l.NewAgent(fmt.Sprint(kind, "-", i), command, append(flags, "--peer-listen", l.Address())...)
		agent.Start()
		agent.AwaitReady()
		agents = append(agents, agent)
	}
	return agents
}

func addressesOf(agents []*proctest.Agent) (addresses []string) {
	for _, a := range agents {
		addresses = append(addresses, a.Listen)
	}
	return addresses
}

// expireTogether returns the time from a common deadline until all its carts are deleted, and the
// slowest request for another key meanwhile.
func (s *site) expireTogether(b *testing.B, agents []*proctest.Agent) (took, slowest time.Duration) {
	addresses, prefix := addressesOf(agents), fmt.Sprint(rand.Int(), "-")

	// The deadline must follow the last write and the idle timeout. A sample shows how long the writes take.
	const sampleShare = 10
	begin := time.Now()
	fillCarts(b, addresses, fmt.Sprint("sample", rand.Int(), "-"), *dueKeys/sampleShare, begin.Add(time.Hour))
	due := time.Now().Add(time.Since(begin)*sampleShare*5/4 + 3*idleTimeout).Truncate(time.Second)
	fillCarts(b, addresses, prefix, *dueKeys, due)
	for _, a := range agents {
		proctest.Await(b, "the keys stay active", func() bool { return a.Metric("berth_agent_keys") == 0 })
	}
	if stored := s.storedWrites(prefix); stored != int64(*dueKeys) || time.Now().After(due) {
		b.Fatalf("got %d carts %v before their deadline, want %d inactive ones in time", stored, time.Until(due), *dueKeys)
	}

	time.Sleep(time.Until(due))
	var isDone atomic.Bool
	var others sync.WaitGroup
	others.Go(func() {
		for ; !isDone.Load(); time.Sleep(10 * time.Millisecond) {
			begin := time.Now()
			addToCart(b, addresses, fmt.Sprint("other-", rand.N(100)), begin.Add(time.Hour))
			slowest = max(slowest, time.Since(begin))
		}
	})
	for s.storedWrites(prefix) > 0 && !b.Failed() {
		if time.Since(due) > 5*time.Minute {
			b.Errorf("%d carts have not expired", s.storedWrites(prefix))
		}
		time.Sleep(500 * time.Millisecond)
	}
	took = time.Since(due)
	isDone.Store(true)
	others.Wait()
	return took, slowest
}

func fillCarts(b *testing.B, addresses []string, prefix string, count int, expires time.Time) {
	var next atomic.Int64
	inParallel(callersMax, func() {
		for key := next.Add(1); key <= int64(count) && !b.Failed(); key = next.Add(1) {
			addToCart(b, addresses, fmt.Sprint(prefix, key), expires)
		}
	})
}

func addToCart(b *testing.B, addresses []string, key string, expires time.Time) {
	req, _ := http.NewRequest("POST", "http://"+addresses[rand.N(len(addresses))]+"/carts/"+key, nil) // the URL is valid
	req.Header.Set("Expires-At", fmt.Sprint(expires.Unix()))
	resp, err := client.Do(req)
	if err != nil {
		b.Errorf("%s: %v", key, err)
		return
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		b.Errorf("%s: got %s, %q and %v, want status 200", key, resp.Status, text, err)
	}
}
