package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// This file models a service under open-loop load. Each identity is a counter in memory, which Activate
// loads and Deactivate saves. Processors are not modeled, so it shows what goes wrong, and not what is gained.

const (
	oneWay      = 500 * time.Microsecond // between a client and a server
	storageTime = 5 * time.Millisecond   // of a load or a save
	gracePeriod = 30 * time.Second       // the default of Kubernetes
)

// traffic is a cluster, the processes of a service, and their callers.
type traffic struct {
	t        *testing.T
	servers  *raftnodetest.Cluster
	gateway  *lookupclient.Client
	meters   metric.MeterProvider // of the clients that are opened, or nil
	handOver time.Duration
	// configure may change each process before it joins.
	configure []func(*process, *lookupclient.MemberConfig)
	atStop    func()          // may be nil; a situation runs it beside its first stop
	loading   context.Context // done once the callers must send no more
	endLoad   context.CancelFunc
	callers   sync.WaitGroup

	mu            sync.Mutex
	all           []*process
	stored, acked map[placement.Identity]int64
	owners        map[placement.Identity]*process
	requested     map[placement.Identity]int           // open requests
	longSaves     map[placement.Identity]time.Duration // exceptions to process.save
	outcome
}

// outcome is what has happened since the last call of reset.
type outcome struct {
	failed         int // requests
	firstError     error
	loadedAhead    int // loads for which no request was waiting
	saved, unsaved int // activations of stopped processes; an unsaved one has lost a change
	longestStop    time.Duration
	stops          []time.Time      // of the activations
	reports        []map[string]any // the attributes of the lines that hand-overs have logged
}

// process is a member with its client.
type process struct {
	*lookupclient.Member
	name, address string
	client        *lookupclient.Client
	stopping      atomic.Bool
	dirty         map[*lookupclient.Activation]bool // guarded by traffic.mu

	load          func(context.Context, placement.Identity) error
	save          map[string]time.Duration // how long Deactivate takes, by kind
	maxActivating int
	leaveTimeout  time.Duration // zero means no deadline
}

func runTraffic(t *testing.T, handOver time.Duration, test func(*traffic)) {
	runTrafficOn(t, 1, handOver, test)
}

func runTrafficOn(t *testing.T, servers int, handOver time.Duration, test func(*traffic)) {
	synctest.Test(t, func(t *testing.T) {
		s := &traffic{
			t: t, servers: raftnodetest.NewCluster(t, servers, nil), handOver: handOver,
			stored: map[placement.Identity]int64{}, acked: map[placement.Identity]int64{},
			owners: map[placement.Identity]*process{}, requested: map[placement.Identity]int{},
			longSaves: map[placement.Identity]time.Duration{},
		}
		s.loading, s.endLoad = context.WithCancel(t.Context())
		defer s.close()
		s.servers.Leader(nil)
		s.gateway = s.open("gateway")
		test(s)
	})
}

func (s *traffic) close() {
	s.endLoad()
	s.callers.Wait()
	for _, p := range s.all {
		p.Close()
		_ = p.client.Close()
	}
	_ = s.gateway.Close()
	s.servers.Close()
}

func (s *traffic) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *traffic) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *traffic) reset() { s.locked(func() { s.outcome = outcome{} }) }

// reportHandler keeps the lines that hand-overs log.
type reportHandler struct {
	slog.Handler
	s *traffic
}

func (reportHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h reportHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h reportHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "hand-over ended" {
		report := map[string]any{}
		r.Attrs(func(a slog.Attr) bool { report[a.Key] = a.Value.Any(); return true })
		h.s.locked(func() { h.s.reports = append(h.s.reports, report) })
	}
	return nil
}

func (s *traffic) open(host string) *lookupclient.Client {
	logger := slog.New(reportHandler{slog.DiscardHandler, s})
	config := lookupclient.Config{Dial: s.servers.Network.Host(host).Dial, Cache: 100_000, Logger: logger, MeterProvider: s.meters}
	if len(s.servers.Servers) > 1 {
		config.Timeout = time.Minute // otherwise chance decides which requests outlast an outage
	}
	for _, server := range s.servers.Servers {
		config.Servers = append(config.Servers, server.Config().GRPCAddress)
		s.servers.Network.Delay(host, server.Host, oneWay)
		s.servers.Network.Delay(server.Host, host, oneWay)
	}
	c, err := lookupclient.Open(config)
	s.must(err)
	return c
}

func (s *traffic) setKind(kind string, u lookupclient.KindUpdate) {
	_, err := s.gateway.SetKind(s.t.Context(), kind, u)
	s.must(err)
}

// start starts a process that hosts carts and indexes.
func (s *traffic) start(name string) *process {
	p := &process{
		name: name, address: name + ":9000", client: s.open(name), dirty: map[*lookupclient.Activation]bool{},
		load: func(context.Context, placement.Identity) error { time.Sleep(storageTime); return nil },
		save: map[string]time.Duration{cart: storageTime, index: storageTime},
	}
	config := lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: p.address, HandOver: s.handOver,
		Kinds: map[string]lookupclient.Kind{cart: {}, index: {}},
		Now:   func() time.Duration { return time.Duration(raftnodetest.Now()) },
	}
	for _, configure := range s.configure {
		configure(p, &config)
	}
	for name := range config.Kinds {
		config.Kinds[name] = s.counterKind(p)
	}
	s.locked(func() { s.all = append(s.all, p) })
	member, err := p.client.Join(s.t.Context(), config)
	s.must(err)
	s.locked(func() { p.Member = member })
	return p
}

// counterKind returns the callbacks of p. They fail the test if an identity has two owners.
func (s *traffic) counterKind(p *process) lookupclient.Kind {
	return lookupclient.Kind{
		MaxActivating: p.maxActivating,
		Activate: func(ctx context.Context, a *lookupclient.Activation) error {
			s.locked(func() {
				if s.requested[a.Identity] == 0 && !a.Kept() {
					s.loadedAhead++
				}
			})
			err := p.load(ctx, a.Identity)
			s.locked(func() { a.Value = new(s.stored[a.Identity]) })
			return err
		},
		Run: func(a *lookupclient.Activation) {
			s.locked(func() {
				if other := s.owners[a.Identity]; other != nil {
					s.t.Errorf("%v runs on %s and %s", a.Identity, other.name, p.name)
				}
				s.owners[a.Identity] = p
			})
			<-a.Context().Done()
			s.locked(func() { delete(s.owners, a.Identity); s.stops = append(s.stops, time.Now()) })
		},
		Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
			if !d.MaySave {
				return
			}
			var takes time.Duration
			s.locked(func() { takes = cmp.Or(s.longSaves[a.Identity], p.save[a.Identity.Kind]) })
			select {
			case <-d.Context().Done():
			case <-time.After(takes):
				s.locked(func() {
					s.stored[a.Identity] = *a.Value.(*int64)
					delete(p.dirty, a)
					s.saved++
				})
			}
		},
	}
}

// ownedBy returns those of ids that run on the named process.
func (s *traffic) ownedBy(name string, ids []placement.Identity) (owned []placement.Identity) {
	s.locked(func() {
		for _, id := range ids {
			if p := s.owners[id]; p != nil && p.name == name {
				owned = append(owned, id)
			}
		}
	})
	return owned
}

// live returns the processes that have not begun to stop.
func (s *traffic) live() (list []*process) {
	s.locked(func() { list = slices.Clone(s.all) })
	return slices.DeleteFunc(list, func(p *process) bool { return p.stopping.Load() })
}

// stop makes processes leave together. It kills them after the grace period, which has room for HandOver.
func (s *traffic) stop(list ...*process) {
	var leaves sync.WaitGroup
	for _, p := range list {
		p.stopping.Store(true)
		leaves.Go(func() {
			defer time.AfterFunc(gracePeriod+s.handOver, p.Close).Stop()
			ctx, begin := context.Background(), time.Now()
			if p.leaveTimeout != 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, p.leaveTimeout)
				defer cancel()
			}
			_ = p.Leave(ctx) // unsaved shows whether a failure has lost anything
			took := time.Since(begin)
			p.Close()
			s.locked(func() { s.longestStop, s.unsaved = max(s.longestStop, took), s.unsaved+len(p.dirty) })
		})
	}
	leaves.Wait()
}

// reach calls serve for the owner of id, and counts a failure.
func (s *traffic) reach(id placement.Identity, serve func(context.Context, *process, placement.Epoch) error) {
	s.locked(func() { s.requested[id]++ })
	err := s.gateway.Reach(context.Background(), id, func(ctx context.Context, at lookupclient.Placement) error {
		var owner *process
		s.locked(func() {
			if p := s.all[slices.IndexFunc(s.all, func(p *process) bool { return p.address == at.Address })]; p.Member != nil {
				owner = p
			}
		})
		if owner == nil {
			return errors.Join(lookupclient.ErrGone, errors.New("the process does not listen yet"))
		}
		return serve(ctx, owner, at.Epoch)
	})
	s.locked(func() {
		s.requested[id]--
		if err != nil {
			s.failed++
			s.firstError = cmp.Or(s.firstError, err)
		}
	})
}

// request adds one to a counter, in a handler that takes some time.
func (s *traffic) request(id placement.Identity, takes time.Duration) {
	s.reach(id, func(ctx context.Context, p *process, epoch placement.Epoch) error {
		return p.Do(ctx, id, epoch, func(_ context.Context, a *lookupclient.Activation) error {
			time.Sleep(takes)
			if err := a.Check(); err != nil {
				return err
			}
			s.locked(func() { *a.Value.(*int64)++; s.acked[id]++; p.dirty[a] = true })
			return nil
		})
	})
}

// subscribe starts a subscriber that lasts as long as the current activation of id, or the load.
func (s *traffic) subscribe(id placement.Identity) {
	var owner *process
	s.locked(func() { owner = s.owners[id] })
	s.callers.Go(func() {
		_ = owner.Subscribe(s.loading, id, 0, func(ctx context.Context, _ *lookupclient.Activation) error {
			<-ctx.Done()
			return nil
		})
	})
}

// use requests each identity once, and waits for that.
func (s *traffic) use(ids []placement.Identity) {
	var calls sync.WaitGroup
	for _, id := range ids {
		calls.Go(func() { s.request(id, 0) })
	}
	calls.Wait()
	synctest.Wait() // Run records the owner, and may begin after the first request has ended
}

// warm makes identities busy.
func (s *traffic) warm(ids []placement.Identity) {
	s.use(ids)
	time.Sleep(1100 * time.Millisecond)
	s.use(ids)
}

func identities(kind, prefix string, n int) (ids []placement.Identity) {
	for i := range n {
		ids = append(ids, placement.Identity{Kind: kind, Key: fmt.Sprint(prefix, i)})
	}
	return ids
}

// load sends the same requests in each run, for random identities, without waiting for them.
func (s *traffic) load(ids []placement.Identity, requests int, interval time.Duration) {
	random := rand.New(rand.NewPCG(1, 0))
	s.callers.Go(func() {
		for range requests {
			id := ids[random.IntN(len(ids))]
			s.callers.Go(func() { s.request(id, 0) })
			time.Sleep(interval)
		}
	})
}

// result waits for the callers, and returns the outcome.
func (s *traffic) result() (o outcome) {
	s.endLoad()
	s.callers.Wait()
	s.locked(func() { o = s.outcome })
	return o
}

// lostWrites stops all processes, and returns how many identities have lost a change.
func (s *traffic) lostWrites() (n int) {
	for _, p := range s.live() {
		p.EndLinger()
	}
	s.stop(s.live()...)
	s.locked(func() {
		for id, count := range s.acked {
			if s.stored[id] != count {
				n++
			}
		}
	})
	return n
}

// mostStops returns the most activations that have stopped within a period.
func (o *outcome) mostStops(period time.Duration) (most int) {
	first := 0
	for last, at := range o.stops {
		for at.Sub(o.stops[first]) >= period {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}
