package bench

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/test/database/internal/paired"
)

var roundLength = flag.Duration("for", 2*time.Second, "how long each service gets requests in one round")

var warmUpMax = flag.Duration("warm-up", time.Minute, "the longest warm-up of a service, for a quick run")

const callersMax = 256

// A service warms up before each load. Its first load needs longer, because V8 is still compiling.
const firstWarmUp, laterWarmUp = 8 * time.Second, time.Second

var frameworks = []framework{
	{"express", []string{"node", proctest.RepoPath("test/database/state/bench/carts.js")}},
	{"fastapi", []string{"/usr/bin/python3", proctest.RepoPath("test/database/state/bench/carts.py")}},
}

// load is one row of the results.
type load struct {
	name          string
	keys          int // zero means a new key for each request
	callers       int
	percentWrites int
}

var (
	oneKey     = load{"one-key", 1, callersMax, 100}
	oneCaller  = load{"one-caller", 1, 1, 100}
	warmWrites = load{"1000-keys", 1000, callersMax, 100}
	warmReads  = load{"1000-keys-mostly-reads", 1000, callersMax, 10}
	newKeys    = load{"new-keys", 0, callersMax, 100}
)

// service is one way to reach the carts. Each request goes to one of the addresses, at random.
type service struct {
	name      string
	addresses []string
}

// BenchmarkState reports the median rate of a stateless service, and berth's rates as multiples of it.
func BenchmarkState(b *testing.B) {
	s := newSite(b)
	for _, f := range frameworks {
		b.Run(f.name, func(b *testing.B) {
			l := proctest.New(b)
			stateless, agents := s.startStateless(l, f), s.startAgents(l, f, "berth")
			direct := []service{{"row-lock", stateless}, {"berth", agents}}
			for _, load := range []load{oneKey, oneCaller, warmWrites, warmReads, newKeys} {
				b.Run(load.name, func(b *testing.B) { s.compare(b, load, direct) })
			}
			b.Run("haproxy", func(b *testing.B) {
				l := proctest.New(b)
				balanced := []service{
					{"row-lock", startBalancer(l, roundRobin, stateless)},
					{"round-robin", startBalancer(l, roundRobin, agents)},
					{"hints", startBalancer(l, learnsOwners, s.startAgents(l, f, "hints", "--owner-hints"))},
				}
				for _, load := range []load{warmWrites, warmReads} {
					b.Run(load.name, func(b *testing.B) { s.compare(b, load, balanced) })
				}
			})
		})
	}
}

// compare lets the services take turns in each iteration. The first is the peer of the others.
func (s *site) compare(b *testing.B, l load, services []service) {
	var all []*measurement
	for _, service := range services {
		m := &measurement{service: service, load: l, prefix: fmt.Sprint(rand.Int(), "-")}
		length := firstWarmUp
		if s.isWarm[service.addresses[0]] {
			length = laterWarmUp
		}
		m.warmUp(b, length)
		s.isWarm[service.addresses[0]] = true
		all = append(all, m)
	}
	for b.Loop() {
		for _, m := range all {
			m.rates = append(m.rates, m.rate(b, *roundLength))
		}
	}

	peer := all[0]
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(paired.Median(peer.rates), peer.name+"/s")
	for _, m := range all {
		if got, want := s.storedWrites(m.prefix), m.writes.Load(); got != want {
			b.Errorf("%s: got %d stored writes, want the %d that it has acknowledged", m.name, got, want)
		}
		if m != peer {
			b.ReportMetric(paired.MedianRatio(m.rates, peer.rates), m.name+"/"+peer.name)
		}
		b.Logf("%s: %.0f per second", m.name, m.rates)
	}
}

// measurement is one load on one service.
type measurement struct {
	service
	load   load
	prefix string // of its keys

	writes atomic.Int64 // that the service has acknowledged
	rates  []float64
}

// warmUp writes each key through each address, and then opens the callers' connections.
func (m *measurement) warmUp(b *testing.B, length time.Duration) {
	var next atomic.Int64
	inParallel(m.load.callers, func() {
		for key := next.Add(1) - 1; key < int64(m.load.keys); key = next.Add(1) - 1 {
			m.request(b, "POST", m.addresses[0], int(key))
			for _, address := range m.addresses[1:] {
				m.request(b, "GET", address, int(key))
			}
		}
	})
	m.rate(b, min(length, *warmUpMax))
}

// rate runs closed loops, and returns the requests per second.
func (m *measurement) rate(b *testing.B, length time.Duration) float64 {
	var requests atomic.Int64
	begin := time.Now()
	inParallel(m.load.callers, func() {
		for time.Since(begin) < length && !b.Failed() {
			method, key := "GET", rand.Int()
			if rand.N(100) < m.load.percentWrites {
				method = "POST"
			}
			if m.load.keys > 0 {
				key %= m.load.keys
			}
			m.request(b, method, m.addresses[rand.N(len(m.addresses))], key)
			requests.Add(1)
		}
	})
	return float64(requests.Load()) / time.Since(begin).Seconds()
}

// client does not retry, so it closes an unused connection before the agent does.
var client = &http.Client{
	Timeout:   20 * time.Second,
	Transport: &http.Transport{MaxIdleConnsPerHost: callersMax, IdleConnTimeout: 6 * time.Second},
}

func (m *measurement) request(b *testing.B, method, address string, key int) {
	req, _ := http.NewRequest(method, fmt.Sprint("http://", address, "/carts/", m.prefix, key), nil) // the URL is valid
	resp, err := client.Do(req)
	if err != nil {
		b.Errorf("%s: %v", m.name, err)
		return
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		b.Errorf("%s: got %s and %v, want status 200", m.name, resp.Status, err)
	} else if method == "POST" {
		m.writes.Add(1)
	}
}

func inParallel(callers int, caller func()) {
	var all sync.WaitGroup
	for range callers {
		all.Go(caller)
	}
	all.Wait()
}
