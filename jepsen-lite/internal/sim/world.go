package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/incident"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// world is the state of a run: the cluster, its clients and members, and the recorded history.
type world struct {
	Plan
	t       *testing.T
	cluster *raftnodetest.Cluster
	links   *links   // the state of the network
	journal *journal // records the history
	// coverage wraps the journal, and tracks which kinds of operation have succeeded.
	coverage      *workload.Coverage
	resource      *fencedResource // takes the writes of owners and lock holders
	counters      *workload.CounterStore
	stage         *incident.Stage             // nil unless the plan has an incident
	healed        atomic.Bool                 // all faults have ended
	delayedHold   atomic.Pointer[delayedHold] // the newest one, until it ends or is broken
	selfActivated atomic.Bool                 // a member has activated an identity by itself after healing
	callers       *callerGroup
	streams       atomic.Uint64 // number of watch streams opened
	handedOver    atomic.Int64  // identities that leaving members have placed

	mu          sync.Mutex                             // guards the fields below
	networkRand *rand.Rand                             // draws message delays
	faultRand   *rand.Rand                             // draws the details of faults
	held        map[string]time.Time                   // when a host's held messages are released
	slow        map[string]time.Duration               // extra latency to and from a host
	lag         map[string]time.Duration               // extra latency to a host only
	disks       map[string]*atomic.Int64               // latency of a server's disk
	jumped      map[string]*atomic.Int64               // total forward jump of a host's clock
	members     map[string]*member                     // running members by name
	roster      roster                                 // the membership of the Raft group
	up          map[string]*raftnode.Node              // running servers by name
	active      map[placement.Identity]placement.Epoch // epoch of the newest running activation
	violations  []string                               // found during the run, without a checker
	slowest     Wait
}

// member is a running member and its client.
type member struct {
	client   *lookupclient.Client
	counters *workload.CounterHost
	*lookupclient.Member
}

// violation records that a guarantee was violated.
func (w *world) violation(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	what := fmt.Sprintf("%v: ", time.Duration(w.journal.now())) + fmt.Sprintf(format, args...)
	w.t.Logf("seed %d: %s", w.Seed, what) // log now, in case the run never finishes
	w.violations = append(w.violations, what)
}

// random returns an independent random source for the named part of a run.
func (p *Plan) random(part string) *rand.Rand {
	n := uint64(2)
	for _, c := range part {
		n = n*131 + uint64(c)
	}
	return rand.New(rand.NewPCG(p.Seed, n))
}

func newWorld(t *testing.T, p Plan) *world {
	w := &world{
		Plan: p, t: t, journal: newJournal(), resource: &fencedResource{},
		networkRand: p.random("network"), faultRand: p.random("faults"),
		held: map[string]time.Time{}, slow: map[string]time.Duration{}, lag: map[string]time.Duration{},
		disks: map[string]*atomic.Int64{}, jumped: map[string]*atomic.Int64{},
		members: map[string]*member{}, up: map[string]*raftnode.Node{},
		active: map[placement.Identity]placement.Epoch{},
		roster: roster{logKeepers: []string{p.Keeper}, leaving: map[string]bool{}, removed: map[string]bool{}},
	}
	w.coverage, w.counters = workload.NewCoverage(w.journal), workload.NewCounterStore(w.journal)
	if p.hasIncident() {
		w.stage = incident.NewStage(p.Incident, p.Seed, p.hosts("m", p.Members), w.journal)
	}
	for _, s := range p.hosts("s", p.Servers+p.Spares) {
		w.disks[s] = &atomic.Int64{}
	}
	for _, h := range p.allHosts() {
		w.jumped[h] = &atomic.Int64{}
	}
	w.cluster = raftnodetest.NewCluster(t, 0, w.config)
	w.links = &links{network: w.cluster.Network, cuts: map[[2]string]int{}}
	w.cluster.Network.Late = w.messageDelay
	for _, s := range p.hosts("s", p.Servers+p.Spares) {
		w.cluster.Add(s)
	}
	for _, s := range w.cluster.Servers[:p.Servers] {
		w.start(s)
	}
	return w
}

// start starts a server. A server that may have been removed is allowed to fail.
func (w *world) start(s *raftnodetest.Server) {
	if !w.isLeaving(s.Name) {
		s.Start()
	} else if err := s.TryStart(); err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.up[s.Name] = s.Node
}

// markDown records that a server is about to stop, and reports whether it was running.
func (w *world) markDown(s *raftnodetest.Server) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ran := w.up[s.Name]
	delete(w.up, s.Name)
	return ran
}

// stopServer shuts a server down gracefully, and reports whether it was running.
func (w *world) stopServer(s *raftnodetest.Server) bool {
	ran := w.markDown(s)
	if ran {
		s.Stop()
	}
	return ran
}

// kill stops a server as if its process had died, and reports whether it was running.
func (w *world) kill(s *raftnodetest.Server) bool {
	ran := w.markDown(s)
	if ran {
		revive := w.cluster.Network.Kill(s.Name)
		s.Stop()
		revive()
	}
	return ran
}

// server returns the named server.
func (w *world) server(name string) *raftnodetest.Server {
	i := slices.IndexFunc(w.cluster.Servers, func(s *raftnodetest.Server) bool { return s.Name == name })
	return w.cluster.Servers[i]
}

// config sets a server's timing, join addresses, clock and disk delay.
func (w *world) config(c *raftnode.Config) {
	disk, clock := w.disks[c.Name], w.clock(c.Name, c.Name)
	if c.Name == w.Patient {
		c.Timing = "wan"
	}
	// An added server joins the current servers.
	first := w.hosts("s", w.Servers)
	c.Join = nil
	if !slices.Contains(first, c.Name) {
		c.Expect, first = 0, w.servers()
	} else {
		c.Expect = w.Servers
	}
	for _, s := range first {
		c.Join = append(c.Join, s+":7421")
	}
	c.ReadLease, c.MemberTTL = w.ReadLease, w.MemberTTL
	c.NoReadLeases = w.NoReadLeases
	if !w.keepsLog(c.Name) {
		c.Seams.SnapshotEntries = w.SnapshotEntries
	}
	c.Seams.Certificate = w.certificateOf(c.Name)
	c.Seams.Now = func() lease.Instant { return lease.Instant(clock()) }
	c.Seams.Write = func(string) error {
		time.Sleep(time.Duration(disk.Load()))
		return nil
	}
}

// clock returns a clock on host that runs at the rate of name, or of host if name has none. It
// counts from 1970, so clocks with different rates are years apart.
func (w *world) clock(name, host string) func() time.Duration {
	rate, ok := w.Rates[name]
	if !ok {
		rate = w.Rates[host]
	}
	jumped := w.jumped[host]
	return func() time.Duration {
		return time.Duration(raftnodetest.Now())/100*time.Duration(rate) + time.Duration(jumped.Load())
	}
}

// messageDelay records a message and returns its latency. See raftnodetest.Network.Late.
func (w *world) messageDelay(from, to string, bytes int) time.Duration {
	w.journal.recordMessage(from, to, bytes)
	w.mu.Lock()
	defer w.mu.Unlock()
	d := time.Duration(w.networkRand.Int64N(int64(w.Latency)))
	if w.networkRand.IntN(20) == 0 {
		d *= time.Duration(w.Tail)
	}
	if from != to {
		d += w.slow[from] + w.slow[to] + w.lag[to]
	}
	for _, h := range []string{from, to} {
		d = max(d, time.Until(w.held[h]))
	}
	return d
}

// client opens a client on host. It uses only the given servers, or all if none are given.
func (w *world) client(host string, servers ...string) *lookupclient.Client {
	return mustOpen(w.clientConfig(host, servers...))
}

func mustOpen(config lookupclient.Config) *lookupclient.Client {
	c, err := lookupclient.Open(config)
	if err != nil {
		panic(err) // the addresses are valid
	}
	return c
}

// clientConfig returns the configuration that client uses.
func (w *world) clientConfig(host string, servers ...string) lookupclient.Config {
	only := servers != nil
	if !only {
		servers = w.hosts("s", w.Servers)
		if strings.HasPrefix(host, "l") { // not given s1, so that some requests are forwarded
			servers = servers[1:]
		}
	}
	var addresses []string
	for _, s := range servers {
		addresses = append(addresses, s+":7420")
	}
	return lookupclient.Config{Servers: addresses, ServersOnly: only, Timeout: 10 * time.Second, Dial: w.cluster.Network.Host(host).Dial}
}

// join joins a member to the cluster, retrying until it succeeds.
func (w *world) join(name string) *member {
	m := &member{client: w.memberClient(name)}
	config := lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{},
		Now: w.clock(name, name), HandOver: w.HandOver,
	}
	for _, kind := range kinds {
		config.Kinds[kind] = lookupclient.Kind{Run: func(a *lookupclient.Activation) { w.runActivation(name, a) }}
	}
	if w.Timers {
		config.Kinds[history.TimerKind] = workload.TimerKind(name, w.counters, time.Now)
	}
	if w.Counters {
		m.counters = &workload.CounterHost{Name: name, Database: w.counters, Journal: w.journal, Unclaimed: w.Unclaimed}
		m.counters.AddKinds(config.Kinds)
	}
	if w.HandOver != 0 {
		config.Kinds[history.CounterKind] = w.withSubscribers(name, config.Kinds[history.CounterKind])
	}
	if w.stage != nil {
		config.Kinds[incident.JobKind] = incident.Host(name, w.stage)
		config.Kinds[incident.ReminderKind] = incident.HostReminders(name, w.stage)
	}
	if w.hasOverload() {
		config.Kinds[workload.FloodKind] = workload.SlowKind(floodActivation)
	}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		x, err := m.client.Join(ctx, config)
		cancel()
		if err == nil {
			m.Member = x
			if w.stage != nil {
				incident.StartHealthCheck(context.Background(), x, w.stage)
			}
			return m
		}
		time.Sleep(time.Second)
	}
}

// kinds are the kinds that members host. The second settles on place, and only members activate it,
// on their own initiative.
var kinds = [...]string{"cart", "note"}

// setKinds configures the kinds, retrying until it succeeds.
func (w *world) setKinds() {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		_, err := apiv1.NewKindsClient(client.Conn()).SetKind(ctx, &apiv1.SetKindRequest{Name: kinds[1], Settle: "on-place"})
		cancel()
		if err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// runActivation records the hold of an activation and writes to the resource periodically. After it
// is told to stop, it keeps writing briefly while its lease is valid, like an actor that saves its
// state.
func (w *world) runActivation(name string, a *lookupclient.Activation) {
	end := w.beginHold(history.Hold{Identity: a.Identity.String(), Member: name, Epoch: uint64(a.Epoch)})
	w.setActive(a, true)
	defer func() {
		w.setActive(a, false)
		end(a.Context())
	}()
	write := func() { w.resource.write(w, a.Identity.String(), name, uint64(a.Epoch)) }
	for a.Context().Err() == nil {
		write()
		select {
		case <-time.After(300 * time.Millisecond):
		case <-a.Context().Done():
		}
	}
	for range w.drawInt(10) {
		time.Sleep(20 * time.Millisecond)
		if a.LeaseLeft() <= 0 {
			return
		}
		write()
	}
}

// setActive records the start or end of an activation.
func (w *world) setActive(a *lookupclient.Activation, start bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case start:
		w.active[a.Identity] = a.Epoch
		if a.Identity.Kind == kinds[1] && w.healed.Load() {
			w.selfActivated.Store(true)
		}
	case w.active[a.Identity] == a.Epoch:
		delete(w.active, a.Identity)
	}
}

// detachMember removes and returns a member that is about to stop. It returns nil if the member is
// not running.
func (w *world) detachMember(name string) *member {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.members[name]
	delete(w.members, name)
	return m
}

// crash stops a member as if its process had died, and reports whether it was running.
func (w *world) crash(name string) bool {
	m := w.detachMember(name)
	if m == nil {
		return false
	}
	w.links.isolate(name, w.allHosts(), true)
	w.cluster.Network.Break(name)
	m.Close()
	_ = m.client.Close()
	w.links.isolate(name, w.allHosts(), false)
	return true
}

// revive joins a member that is not running.
func (w *world) revive(name string) {
	m := w.join(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.members[name] = m
}

// close stops all members and servers.
func (w *world) close() {
	w.mu.Lock()
	members := w.members
	w.members = nil
	w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(members)) {
		members[name].Close()
		_ = members[name].client.Close()
	}
	w.cluster.Close()
}

// logs reads the Raft logs of all stopped servers, including removed ones.
func (w *world) logs() (logs map[string][]replay.Entry, err error) {
	logs = map[string][]replay.Entry{}
	for _, s := range append(w.hosts("s", w.Servers), w.roster.added...) {
		if logs[s], err = replay.FromDataDir(w.server(s).Dir); err != nil {
			return nil, fmt.Errorf("read the log of %s: %w", s, err)
		}
	}
	return logs, nil
}

// leader returns the name of a server that considers itself the leader, or "".
func (w *world) leader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.serversLocked() {
		if n := w.up[s]; n != nil && n.IsLeader() {
			return s
		}
	}
	return ""
}

// resolveHost resolves a placeholder in Fault.Hosts. It replaces a removed server with a follower.
func (w *world) resolveHost(host string) string {
	leader := cmp.Or(w.leader(), "s1")
	switch {
	case host == leaderNow, host == impatientNow && leader != w.Patient:
		return leader
	case host == followerNow, host == impatientNow, w.isRemoved(host):
		others := slices.DeleteFunc(w.servers(), func(s string) bool { return s == leader })
		return others[w.drawInt(len(others))]
	}
	return host
}

// drawInt returns a random number less than n from the faults' random source.
func (w *world) drawInt(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.faultRand.IntN(n)
}
