package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/incident"
)

// Plan is everything that a seed determines before the run starts.
type Plan struct {
	Seed uint64
	// Servers, Members, Clients and Lockers are the numbers of hosts, which are named s1, m1, c1,
	// l1 and so on.
	Servers, Members, Clients, Lockers int
	// Spares is the maximum number of replacement servers. Their names continue the servers'
	// numbering.
	Spares int
	// Length is the duration of the fault phase.
	Length time.Duration
	// Rates holds the clock rates of servers, members and lock holders, in percent of real time.
	// The key is the host, or the caller's name for a lock holder on a server's host. Any two rates
	// differ by less than the drift bound of the lease protocol.
	Rates map[string]int64
	// Patient names a server whose Raft timeouts are four times as long as the others'. As a
	// leader, it still considers itself the leader after a successor has been elected.
	Patient string
	// SnapshotEntries is the number of log entries between snapshots. Zero selects the servers'
	// default, which no run reaches.
	SnapshotEntries uint64
	// Keeper names a server that keeps its whole log regardless of SnapshotEntries, as does its
	// replacement. The history can then be checked against that log, unless a leader sends the
	// server a snapshot.
	Keeper string
	// ReadLease is the duration of read leases, or zero for the default. A short lease expires and
	// is granted again whenever its holder is late.
	ReadLease time.Duration
	// NoReadLeases turns read leases off, so that every lookup depends on a term probe.
	NoReadLeases bool
	// MemberTTL is the duration of members' leases, or zero for the default.
	MemberTTL time.Duration
	// Latency is the usual maximum delay of a message. One message in twenty takes Tail times as
	// long.
	Latency time.Duration
	Tail    int
	// Counters adds the counters to the workload. For Unclaimed, see [workload.CounterHost].
	Counters, Unclaimed bool
	// Timers adds identities that set alarms to the workload.
	Timers bool
	// HandOver is the members' [lookupclient.MemberConfig.HandOver]. It needs Counters.
	HandOver time.Duration
	// balanced lists the kinds that have the strategy balanced, and are rebalanced by requests.
	balanced []string
	// pinning makes the members place identities on themselves.
	pinning bool
	// Incident is what a fault of kind Incident stages.
	Incident incident.Incident
	Faults   []Fault
}

// Fault is a fault of the given Kind that starts at time At and lasts for For.
type Fault struct {
	Kind Kind
	At   time.Duration
	For  time.Duration
	// Hosts are the targets. Three placeholders are resolved when the fault starts: "leader" is the
	// current leader, "follower" is any other server, and "impatient" is the leader unless that is
	// [Plan.Patient], in which case it is another server.
	Hosts []string
	// Side assigns each host to a side of a partition: 0, 1, or 2 for both.
	Side map[string]int
	// Delay is the extra latency of a slow link or disk, or the size of a clock jump. For a fault
	// that isolates a host, a nonzero Delay slows the host's links for three seconds first, so that
	// its last lease arrives late.
	Delay time.Duration
	// Read starts clients that read from the host for as long as the fault lasts.
	Read bool
	// Closing indicates that the fault belongs to the closing scene.
	Closing bool
	// Detail describes parameters that the other fields do not hold.
	Detail string
}

// Placeholders for servers in Fault.Hosts.
const (
	leaderNow    = "leader"
	followerNow  = "follower"
	impatientNow = "impatient"
)

// Kind is a kind of fault.
type Kind string

// The kinds of fault.
const (
	// Partition cuts all links between two sides. A host can be on both.
	Partition Kind = "partition"
	// OneWay cuts the links from a host to the servers, but not the reverse.
	OneWay Kind = "one-way"
	// Deaf cuts the links from the other servers to a server, but not the reverse.
	Deaf Kind = "deaf"
	// Isolate partitions a host from all others.
	Isolate Kind = "isolate"
	// Strand partitions a server from the other servers only.
	Strand Kind = "strand"
	// Kill stops a server abruptly, and restarts it with its data.
	Kill Kind = "kill"
	// KillAll is Kill for all servers.
	KillAll Kind = "kill-all"
	// Hold delays all messages to and from a host until the fault ends, as if its process were
	// paused. Its clock keeps running.
	Hold Kind = "hold"
	// Reset breaks all connections of a host.
	Reset Kind = "reset"
	// Slow delays messages to and from a host.
	Slow Kind = "slow"
	// Lag delays only the messages to a host.
	Lag Kind = "lag"
	// SlowDisk delays each disk write of its servers.
	SlowDisk Kind = "slow-disk"
	// Transfer transfers leadership to the given server, or to any if there is none.
	Transfer Kind = "transfer"
	// Replace adds a server and removes another.
	Replace Kind = "replace"
	// missedReplace replaces a server while a follower is down, and then requires an election that
	// needs both that follower and the new server. It must not overlap another fault.
	missedReplace Kind = "missed-replace"
	// Crash stops a member abruptly, and restarts it.
	Crash Kind = "crash"
	// Restart restarts a member or server gracefully. Drain drains a member until the fault ends.
	Restart Kind = "restart"
	Drain   Kind = "drain"
	// Shuffle repeatedly moves an identity to and from a member.
	Shuffle Kind = "shuffle"
	// Gather moves the pinned identities to a member.
	Gather Kind = "gather"
	// Block blocks a member until the fault ends. BlockIdentity blocks an identity that is in use.
	Block         Kind = "block"
	BlockIdentity Kind = "block-identity"
	// Jump advances the clock of a host by Delay, as if only that machine had been suspended. It
	// never targets the leader, which would consider the leases that it granted expired.
	Jump Kind = "jump"
	// Stall makes berth's goroutines pause at random, like descheduled threads, until the fault
	// phase ends.
	Stall Kind = "stall"
	// Overload requests far more placements than the members can absorb, and checks that the
	// cluster sheds them without harm. It must not overlap another fault.
	Overload Kind = "overload"
	// Incident stages [Plan.Incident], and lasts until the cluster has recovered from it.
	Incident Kind = "incident"
)

// slowFor is how long a host's links are slow before it is isolated.
const slowFor = 3 * time.Second

// String describes the fault in one line.
func (f Fault) String() string {
	s := fmt.Sprintf("%v +%v %s", f.At, f.For, f.Kind)
	if len(f.Hosts) > 0 {
		s += " " + strings.Join(f.Hosts, ",")
	}
	for side := range 3 {
		var hosts []string
		for h, x := range f.Side {
			if x == side {
				hosts = append(hosts, h)
			}
		}
		if len(hosts) > 0 {
			slices.Sort(hosts)
			s += " " + []string{"here ", "there ", "on both sides "}[side] + strings.Join(hosts, ",")
		}
	}
	if f.Delay > 0 {
		s += fmt.Sprint(" by ", f.Delay)
	}
	if f.Detail != "" {
		s += " " + f.Detail
	}
	return s
}

// duration returns the total length of the fault, including any initial period of slow links,
// and the recovery from an overload.
func (f *Fault) duration() time.Duration {
	if f.isolatesHost() && f.Delay > 0 {
		return slowFor + f.For
	}
	if f.Kind == Overload {
		return f.For + floodRecovery
	}
	return f.For
}

// isolatesHost reports whether the fault cuts the links of one host in at least one direction.
func (f *Fault) isolatesHost() bool {
	return slices.Contains([]Kind{Isolate, Strand, Deaf, OneWay}, f.Kind)
}

// LengthDefault is the length of a plan before its closing scene is added.
const LengthDefault = time.Minute

// PlanOf returns the plan for a seed. The plan depends only on the seed.
func PlanOf(seed uint64) Plan {
	if p, ok := incidentPlan(seed); ok {
		return p
	}
	r := rand.New(rand.NewPCG(seed, 1))
	p := Plan{
		Seed: seed, Servers: 3, Members: 2 + r.IntN(2), Clients: 3, Lockers: 2,
		Length: LengthDefault, Counters: hasCounters(seed), Rates: map[string]int64{},
	}
	p.Timers = !p.Counters // so that no seed pays for both
	p.balanced = p.balancedKinds()
	p.pinning = hasPinning(seed)
	if r.IntN(4) == 0 {
		p.Servers = 5
	}
	p.Patient = fmt.Sprint("s", r.IntN(p.Servers)+1)
	start := opening(seed) % numOpenings
	p.drawRates(r, start)
	if r.IntN(3) == 0 && start != openDeafLeader { // this opening is checked against the whole log
		p.SnapshotEntries = 100 + r.Uint64N(400)
	}
	p.Latency = []time.Duration{100 * time.Microsecond, 2 * time.Millisecond, 10 * time.Millisecond, 40 * time.Millisecond}[r.IntN(4)]
	p.Tail = []int{1, 10, 30}[r.IntN(3)]
	if start == openSlowHolder || start == openLaggingHolder {
		p.ReadLease = between(r, 250*time.Millisecond, 500*time.Millisecond)
		p.Latency = min(p.Latency, 10*time.Millisecond) // otherwise such a short lease could never be held
	}
	if start == openLeaderPartition {
		// the old leader's last responses come close to the new leader's first
		p.Latency = min(p.Latency, 2*time.Millisecond)
	}
	// Use only a few kinds of fault, so that they coincide often and quiet periods remain.
	all := []Kind{Partition, OneWay, Isolate, Strand, Kill, KillAll, Hold, Reset, Slow, SlowDisk, Transfer, Crash}
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	kinds := all[:2+r.IntN(4)]
	const firstFault = 2 * time.Second
	p.Faults = p.overloadScene(firstFault)
	p.Faults = append(p.Faults, p.openingScene(r, start, max(firstFault, endOf(p.Faults)))...)
	begun := endOf(p.Faults)
	for at := begun + between(r, 0, 3*time.Second); at < p.Length; {
		if r.IntN(3) == 0 {
			p.Faults = append(p.Faults, p.randomFault(r, kinds[r.IntN(len(kinds))], at))
		} else {
			scene := p.randomScene(r, at)
			p.Faults = append(p.Faults, scene...)
			if r.IntN(3) > 0 { // no other fault starts during the scene
				at = endOf(scene)
			}
		}
		at += time.Duration(r.Int64N(int64(6 * time.Second)))
	}
	p.addClockJumps(p.random("jumps"), begun)
	p.addReplacements(p.random("changes"), begun)
	p.addBlocks(p.random("blocks"), begun)
	p.addRollingUpdate(p.random("updates"), begun)
	p.addStalls(p.random("stalls"))
	p.drawReadLeases(p.random("read leases"))
	if p.missesReplacement() {
		p.addSpare(p.random("spare"))
	}
	p.addClosingScene(p.random("end"))
	others := slices.DeleteFunc(p.hosts("s", p.Servers), func(s string) bool { return s == p.Patient }) // it is partitioned more often
	p.Keeper = others[p.random("keeper").IntN(len(others))]
	return p
}

// lastMutantSeed is the last of the seeds that are tried on a mutant by default. Many mutants break a
// rule of read leases, or need one closing scene, so only later seeds go without either.
const lastMutantSeed = 72

// drawReadLeases turns read leases off in one out of four plans whose opening needs no short lease. It
// leaves the rest of the plan unchanged.
func (p *Plan) drawReadLeases(r *rand.Rand) {
	p.NoReadLeases = p.Seed > lastMutantSeed && p.ReadLease == 0 && r.IntN(4) == 0
}

// addClockJumps adds forward clock jumps after time from, in one plan out of three. It leaves the
// rest of the plan unchanged.
func (p *Plan) addClockJumps(r *rand.Rand, from time.Duration) {
	if r.IntN(3) > 0 {
		return
	}
	hosts := append(slices.Concat(p.hosts("m", p.Members), p.hosts("l", p.Lockers)), followerNow, followerNow)
	for range 1 + r.IntN(3) {
		p.Faults = append(p.Faults, Fault{
			Kind: Jump, At: between(r, from, p.Length), Hosts: []string{hosts[r.IntN(len(hosts))]},
			Delay: between(r, 100*time.Millisecond, 20*time.Second),
		})
	}
}

// Until returns a shorter plan, without the faults that start at or after length and with the
// closing scene moved forward. It returns p unchanged if length is zero, or if p has an incident.
func (p Plan) Until(length time.Duration) Plan {
	if length <= 0 || length >= p.Length || p.hasIncident() {
		return p
	}
	p.Faults = slices.DeleteFunc(slices.Clone(p.Faults), func(f Fault) bool { return f.At >= length || f.Closing })
	p.Length = length
	p.addClosingScene(p.random("end"))
	return p
}

// endOf returns the time at which the last of the faults ends.
func endOf(faults []Fault) (at time.Duration) {
	for _, f := range faults {
		at = max(at, f.At+f.duration())
	}
	return at
}

// drawRates draws the clock rates. It favors the ends of the allowed range, where a lease is
// longest for its holder or shortest for the server that waits for it.
//
// In two plans out of three the servers are fast and the other hosts slow, which is the worst case
// for member and session leases. In most of those the patient server is slow too, which is the
// worst case for read leases. The openings that target these cases always get both.
func (p *Plan) drawRates(r *rand.Rand, o opening) {
	all := o == openLaggingHolder || o == openLateConfirmation || o == openLeaderPartition
	slowest := r.Int64N(80) + 60 // in percent
	if o == openLeaderPartition {
		slowest = max(slowest, 120) // members send keepalives often
	}
	most := slowest/4 - 1
	worst, slow := r.IntN(3) > 0 || all, r.IntN(3) > 0 || all
	hosts := slices.Concat(
		p.hosts("s", p.Servers), p.hosts("m", p.Members), p.hosts("l", p.Lockers), p.hosts("locker-s", p.Servers),
	)
	for _, h := range hosts {
		p.Rates[h] = slowest + []int64{0, most, r.Int64N(most + 1)}[r.IntN(3)]
		if server := h[0] == 's'; worst && server && !(slow && h == p.Patient) {
			p.Rates[h] = slowest + most
		} else if worst {
			p.Rates[h] = slowest
		}
	}
}

func (p *Plan) hosts(letter string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(letter, i+1))
	}
	return out
}

// allHosts returns the names of all hosts, including spares.
func (p *Plan) allHosts() []string {
	return slices.Concat(p.hosts("s", p.Servers+p.Spares), p.hosts("m", p.Members), p.hosts("c", p.Clients), p.hosts("l", p.Lockers))
}

func (p *Plan) randomFault(r *rand.Rand, k Kind, at time.Duration) Fault {
	f := Fault{
		Kind: k, At: at.Round(time.Millisecond),
		For: (200*time.Millisecond + time.Duration(r.Int64N(int64(12*time.Second)))).Round(time.Millisecond),
	}
	server := func() string {
		if r.IntN(2) == 0 {
			return leaderNow
		}
		return fmt.Sprint("s", r.IntN(p.Servers)+1)
	}
	anyone := func() string {
		if r.IntN(2) == 0 {
			return server()
		}
		return append(p.hosts("m", p.Members), p.hosts("l", p.Lockers)...)[r.IntN(p.Members+p.Lockers)]
	}
	switch k {
	case Partition:
		f.Side = map[string]int{}
		for _, h := range p.allHosts() {
			f.Side[h] = r.IntN(2)
			if r.IntN(6) == 0 {
				f.Side[h] = 2
			}
		}
	case Kill, SlowDisk, Strand:
		f.Hosts = []string{server()}
	case Crash:
		f.Hosts = []string{fmt.Sprint("m", r.IntN(p.Members)+1)}
	case OneWay, Isolate, Hold, Reset, Slow:
		f.Hosts = []string{anyone()}
	}
	switch k {
	case Slow:
		f.Delay = time.Duration(1+r.IntN(800)) * time.Millisecond
	case SlowDisk:
		f.Delay = time.Duration(1+r.IntN(400)) * time.Millisecond
	case Reset, Transfer:
		f.For = 0
	case KillAll:
		f.For = min(f.For, 3*time.Second)
	}
	return f
}
