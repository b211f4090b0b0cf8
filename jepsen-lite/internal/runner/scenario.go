package runner

import (
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/incident"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// Scenario describes the cluster and the faults of a run.
type Scenario struct {
	// Name selects the scenario on the command line. About is a one-line description.
	Name, About string
	// Servers is the number of servers.
	Servers int
	// Faults are the faults to choose from. If Together is set, two are active at a time.
	Faults   []nemesis.Fault
	Together bool
	// Sampled lets a run pass with only some of Faults, because other scenarios inject each of them.
	Sampled bool
	// Breaks names the checkers whose guarantee the scenario violates on purpose. The run fails if
	// none of them reports a violation, or if any other checker does. It is empty if all guarantees
	// must hold.
	Breaks []string
	// Unfenced makes the fenced resource accept every write, and makes lock holders write without
	// checking that they still hold the lock.
	Unfenced bool
	// Unclaimed makes members load counters without raising their fence, and serve requests outside
	// of their activations.
	Unclaimed bool
	// Streams makes members host chats, and adds clients that keep streams open to them.
	Streams bool
	// Reapers gives each member a run directory and a berth member reap.
	Reapers bool
	// Timers makes members host identities that set alarms.
	Timers bool
	// Stale makes clients use stale reads and treat the results as current.
	Stale bool
	// Readers adds one client for each server that only sends lookups to that server.
	Readers bool
	// ReadLease is the duration of read leases. The default is 2s.
	ReadLease time.Duration
	// Restore ends the run by restoring an exported snapshot into a new cluster.
	Restore bool
	// Compact makes the servers take a snapshot and truncate their logs every few hundred entries.
	// One server keeps its whole log for replay.
	Compact bool
	// TLS gives every process a certificate with the least role that it needs, and makes the servers
	// require roles.
	TLS bool
	// Incident, if set, is staged instead of Faults. The members then also host its jobs.
	Incident incident.Kind
	// Site is the network in which the scenario runs, if any.
	Site Site
	// Available declares that every fault leaves a majority of the servers working together, and every
	// caller healthy and able to reach one of them. Leases and locks must then last, and calls must
	// succeed again within [Site.Lease]. Such a scenario needs a site, and uses its leases. It injects
	// all its faults that they must outlast, one at a time.
	// Its callers have every address, one address, or only a load balancer.
	// Its load is light, so that the machine stays responsive: it has no counters or activations on demand.
	Available bool

	// witnessed makes the run inject each fault that can put a guarantee at risk until it has done so.
	// See witnessed_plan.go.
	witnessed    bool
	noReadLeases bool // the servers run with --read-leases=off
	balanced     bool // see setUpBalancing

	agents []string // the names of its agents, if any
	hooks  bool     // their service has hooks
}

// Tier returns the lowest tier that supports the scenario: 3 if it has a site, agents or network faults,
// otherwise 2.
func (s *Scenario) Tier() int {
	if s.inSite() || s.hasAgents() {
		return 3
	}
	for _, f := range s.Faults {
		if f.Network() {
			return 3
		}
	}
	return 2
}

// Exclusive reports whether the scenario must not share the machine with other runs, because it
// judges times. Other runs can keep a member or a server off the processors for longer than a lease
// or a time limit allows, and the run would then fail although berth is right.
func (s *Scenario) Exclusive() bool {
	keepsLeases := s.Available || s.overloads()
	recoversInTime := s.Incident != "" || s.hasAgents()
	return keepsLeases || recoversInTime
}

// needsShaping reports whether the scenario has latency, or link faults other than cuts.
func (s *Scenario) needsShaping() bool {
	return s.inSite() || slices.ContainsFunc(s.Faults, nemesis.Fault.Shapes)
}

// orderly reports whether all faults are graceful and sequential, so the cluster must stay
// available throughout.
func (s *Scenario) orderly() bool {
	return !s.Together && s.Incident == "" && !slices.ContainsFunc(s.Faults, func(f nemesis.Fault) bool { return !f.Orderly() })
}

// inRounds reports whether a run injects whole rounds of the faults, and recovers after each fault.
func (s *Scenario) inRounds() bool { return s.Available || s.hasAgents() }

// summoned returns the kind that members activate on demand, or "" if there is none.
func (s *Scenario) summoned() string {
	if s.Available {
		return ""
	}
	return onDemandKind
}

// overloads reports whether the scenario floods the cluster.
func (s *Scenario) overloads() bool {
	return slices.ContainsFunc(s.Faults, func(f nemesis.Fault) bool { return f.Kind == nemesis.Overload })
}

// needsLossyDisks reports whether the scenario has disk faults.
func (s *Scenario) needsLossyDisks() bool {
	for _, f := range s.Faults {
		if f.Disk() {
			return true
		}
	}
	return false
}

// Clocks reports whether the scenario has clock faults. Such a run builds its own binary and
// ignores [Config.Binary].
func (s *Scenario) Clocks() bool {
	for _, f := range s.Faults {
		if f.Clock() {
			return true
		}
	}
	return false
}

// spares returns the number of extra servers that a run may need, as replacements or for a restore.
func (s *Scenario) spares() int {
	if s.Restore {
		return 1 + s.maxAdded()
	}
	return s.maxAdded()
}

// maxAdded returns the number of servers that may be added to the cluster.
func (s *Scenario) maxAdded() int {
	for _, f := range s.Faults {
		if f.Adds() {
			return sparesMax
		}
	}
	return 0
}

// sparesMax limits the number of added servers. Further replacements are skipped and reported.
const sparesMax = 12

const (
	ms = time.Millisecond
	// pastLeases outlasts every lease of a run. Member, session and read leases last 2s, plus a 25%
	// drift margin. An election starts that wait again, so only a witnessed step is sure to outlast it.
	pastLeases = 3500 * ms
)

func fault(kind nemesis.Kind, target nemesis.Target, least, most time.Duration) nemesis.Fault {
	return nemesis.Fault{Kind: kind, Target: target, Least: least, Most: most}
}

var (
	partitions = []nemesis.Fault{
		fault(nemesis.Halve, nemesis.None, 800*ms, pastLeases),
		fault(nemesis.Cut, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.CutPeers, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Cut, nemesis.Member, 800*ms, pastLeases),
		fault(nemesis.Cut, nemesis.Locker, 800*ms, pastLeases),
		fault(nemesis.Cut, nemesis.Client, 800*ms, pastLeases),
		fault(nemesis.Cut, nemesis.Minority, 800*ms, pastLeases),
	}
	// isolatedFollower leaves the leader in place, so that only the follower's lease delays a removal.
	isolatedFollower = []nemesis.Fault{fault(nemesis.CutPeers, nemesis.Follower, 800*ms, pastLeases)}
	lostLeaders      = []nemesis.Fault{
		fault(nemesis.CutPeers, nemesis.Leader, 2*time.Second, pastLeases),
		fault(nemesis.Cut, nemesis.Leader, 2*time.Second, pastLeases),
		fault(nemesis.Pause, nemesis.Leader, 2*time.Second, pastLeases),
	}
	overlappingLeaders = []nemesis.Fault{
		fault(nemesis.LagCut, nemesis.Leader, 1200*ms, 1200*ms),
		fault(nemesis.LagTransfer, nemesis.Leader, 3000*ms, 3000*ms),
	}
	oneWay = []nemesis.Fault{
		fault(nemesis.Mute, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Deaf, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Mute, nemesis.Follower, 800*ms, pastLeases),
		fault(nemesis.Deaf, nemesis.Member, 800*ms, pastLeases),
		fault(nemesis.Mute, nemesis.Member, 800*ms, pastLeases),
		fault(nemesis.Deaf, nemesis.Clients, 1000*ms, 2000*ms),
	}
	bridges = []nemesis.Fault{
		fault(nemesis.Bridge, nemesis.None, 2*time.Second, pastLeases),
		fault(nemesis.CutPeers, nemesis.Minority, 2*time.Second, pastLeases),
	}
	badLinks = []nemesis.Fault{
		fault(nemesis.Flap, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Flap, nemesis.Member, 800*ms, pastLeases),
		fault(nemesis.Lose, nemesis.Everyone, 800*ms, pastLeases),
		fault(nemesis.Lose, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Slow, nemesis.Everyone, 800*ms, pastLeases),
		fault(nemesis.Slow, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.Throttle, nemesis.Follower, 800*ms, pastLeases),
	}
	crashes = []nemesis.Fault{
		fault(nemesis.Kill, nemesis.Leader, 200*ms, 2500*ms),
		fault(nemesis.Kill, nemesis.Follower, 200*ms, 2500*ms),
		fault(nemesis.Kill, nemesis.Servers, 100*ms, 1000*ms),
		fault(nemesis.Kill, nemesis.Member, 100*ms, pastLeases),
		fault(nemesis.Kill, nemesis.Locker, 100*ms, 1000*ms),
		fault(nemesis.Kill, nemesis.Client, 100*ms, 1000*ms),
	}
	pausesOfOwners = []nemesis.Fault{
		fault(nemesis.Pause, nemesis.Member, 2700*ms, pastLeases),
		fault(nemesis.Pause, nemesis.Locker, 2700*ms, pastLeases),
	}
	pauses = append([]nemesis.Fault{
		fault(nemesis.Pause, nemesis.Leader, 500*ms, pastLeases),
		fault(nemesis.Pause, nemesis.Follower, 500*ms, pastLeases),
		fault(nemesis.Pause, nemesis.Client, 2700*ms, pastLeases),
	}, pausesOfOwners...)
	membershipChanges = []nemesis.Fault{
		fault(nemesis.Replace, nemesis.Follower, 500*ms, 1000*ms),
		fault(nemesis.Replace, nemesis.Leader, 500*ms, 1000*ms),
		fault(nemesis.Transfer, nemesis.None, 1500*ms, 2500*ms),
		fault(nemesis.Restart, nemesis.Server, 100*ms, 500*ms),
	}
	rollingUpdates = []nemesis.Fault{
		fault(nemesis.Restart, nemesis.Member, 100*ms, 1000*ms),
		fault(nemesis.Drain, nemesis.Member, 1000*ms, 2500*ms),
		fault(nemesis.Cordon, nemesis.Member, 1000*ms, 2500*ms),
		fault(nemesis.Restart, nemesis.Leader, 100*ms, 500*ms),
		fault(nemesis.Restart, nemesis.Follower, 100*ms, 500*ms),
		fault(nemesis.Restart, nemesis.Locker, 100*ms, 500*ms),
		fault(nemesis.Restart, nemesis.Client, 100*ms, 500*ms),
	}
	blocks = []nemesis.Fault{
		fault(nemesis.Block, nemesis.Member, 800*ms, pastLeases),
		fault(nemesis.BlockIdentity, nemesis.None, 500*ms, 2500*ms),
		fault(nemesis.Kill, nemesis.Leader, 200*ms, 1000*ms),
	}
	damages = []nemesis.Fault{
		fault(nemesis.Damage, nemesis.Follower, 500*ms, 1000*ms),
		fault(nemesis.Kill, nemesis.Leader, 200*ms, 1000*ms),
	}
	powerLosses = []nemesis.Fault{
		fault(nemesis.PowerLoss, nemesis.Servers, 100*ms, 500*ms),
		fault(nemesis.PowerLoss, nemesis.Leader, 100*ms, 1500*ms),
		fault(nemesis.TornLoss, nemesis.Servers, 100*ms, 500*ms),
		fault(nemesis.PowerLoss, nemesis.Follower, 100*ms, 1500*ms),
	}
	// No server's clock jumps forward here. A leader would consider the leases that it granted
	// expired, and the runner learns of elections too late to be sure that its target is still a
	// follower. The simulation always knows the leader, so it does make followers' clocks jump.
	clocks = []nemesis.Fault{
		fault(nemesis.Drift, nemesis.Everyone, 2*time.Second, pastLeases),
		fault(nemesis.WallJump, nemesis.Everyone, 500*ms, 1000*ms),
		fault(nemesis.Forward, nemesis.Member, 500*ms, 1000*ms),
		fault(nemesis.Forward, nemesis.Locker, 500*ms, 1000*ms),
	}
	badDisks = []nemesis.Fault{
		fault(nemesis.FullDisk, nemesis.Leader, 1000*ms, 2500*ms),
		fault(nemesis.BadDisk, nemesis.Leader, 1000*ms, 2500*ms),
		fault(nemesis.SlowDisk, nemesis.Leader, 800*ms, pastLeases),
		fault(nemesis.FullDisk, nemesis.Follower, 1000*ms, 2500*ms),
		fault(nemesis.SlowDisk, nemesis.Servers, 800*ms, pastLeases),
		fault(nemesis.BadReads, nemesis.Follower, 1000*ms, 2500*ms),
		fault(nemesis.BadReads, nemesis.Leader, 1000*ms, 2500*ms),
	}
)

// unsafeFault returns a fault that violates a guarantee, which the checkers must detect. It
// outlasts the servers' wait for a lease to expire, even if a new leader is elected and restarts
// that wait.
func unsafeFault(kind nemesis.Kind, target nemesis.Target) nemesis.Fault {
	return fault(kind, target, 6500*ms, 7*time.Second)
}

// staleReadCheckers are the checkers that detect stale reads.
var staleReadCheckers = []string{"order", "linearizable"}

func concatFaults(lists ...[]nemesis.Fault) []nemesis.Fault {
	var all []nemesis.Fault
	for _, l := range lists {
		all = append(all, l...)
	}
	return all
}

// Scenarios returns all scenarios, starting with the one that has no faults.
func Scenarios() []Scenario {
	return []Scenario{
		{
			Name:    "steady",
			About:   "no faults; every other scenario starts like this",
			Servers: 3,
		},
		{
			Name:    "crashes",
			About:   "SIGKILL for the leader, followers, all servers together, members, lock holders and clients",
			Servers: 3,
			Faults:  crashes, Reapers: true, Timers: true,
		},
		{
			Name:    "pauses",
			About:   "SIGSTOP for the leader, followers, members, lock holders and clients, for longer than every lease",
			Servers: 3,
			Faults:  pauses, Reapers: true, witnessed: true,
		},
		{
			Name:    "pauses-of-owners",
			About:   "SIGSTOP for members and lock holders only, for longer than every lease",
			Servers: 3,
			Faults:  pausesOfOwners, witnessed: true,
		},
		streamsScenario(),
		{
			Name:    "changes",
			About:   "servers are added, removed and gracefully restarted, and leadership is transferred",
			Servers: 3,
			Faults:  membershipChanges,
		},
		{
			Name: "rolling-update",
			About: "members (some drained or cordoned first), servers, lock holders and clients restart gracefully, one at a time; " +
				"the cluster must stay available",
			Servers: 3,
			Faults:  rollingUpdates,
		},
		{
			Name:    "balanced",
			About:   "crashes and rolling updates, with the strategy balanced and rebalancing by requests",
			Servers: 3,
			Faults:  concatFaults(crashes, rollingUpdates), Sampled: true, balanced: true,
		},
		{
			Name:    "blocks",
			About:   "members and identities are blocked and unblocked, and the leader is killed",
			Servers: 3,
			Faults:  blocks,
		},
		{
			Name: "overload",
			About: "far more placements than the members can absorb; " +
				"the excess must be shed, with no lost lease and no election",
			Servers: 3,
			Faults:  []nemesis.Fault{fault(nemesis.Overload, nemesis.None, 4*time.Second, 5*time.Second)},
		},
		incidentScenario(incident.BadRelease, "members exit soon after each start, until a rollback"),
		incidentScenario(incident.OutOfMemory, "members are killed before they have loaded their share, until they get more memory"),
		incidentScenario(incident.RollingKill, "members are updated one at a time with SIGKILL"),
		incidentScenario(incident.BrokenMember, "all activations fail on one member"),
		incidentScenario(incident.SickProcess, "one member loses its database, and only its health check moves its activations"),
		incidentScenario(incident.DatabaseOutage, "all activations fail on all members, until their database is back"),
		incidentScenario(incident.ColdStart, "all members start together, and load from a slow database"),
		{
			Name:    "restores",
			About:   "crashes, followed by a restore of an exported snapshot into a new cluster",
			Servers: 3,
			Faults:  crashes, Restore: true, Timers: true,
		},
		{
			Name:    "damage",
			About:   "logs and snapshots get flipped bits or are truncated; a server that cannot start is replaced",
			Servers: 3,
			Faults:  damages, Compact: true,
		},
		{
			Name:    "compaction",
			About:   "crashes and membership changes, with a snapshot every few hundred entries",
			Servers: 3,
			Faults:  concatFaults(crashes, membershipChanges), Compact: true,
		},
		{
			Name:    "power-loss",
			About:   "one or all servers lose power, and with it some or all unsynced data",
			Servers: 3,
			Faults:  powerLosses,
		},
		{
			Name:    "bad-disks",
			About:   "disks are full or slow, or fail writes, syncs or reads",
			Servers: 3,
			Faults:  badDisks, Compact: true,
		},
		{
			Name:    "slow-leader",
			About:   "the leader's disk is far slower than the others; it must hand over",
			Servers: 3,
			Faults:  []nemesis.Fault{fault(nemesis.SlowLeader, nemesis.None, 5*time.Second, 6*time.Second)},
		},
		{
			Name:    "tls",
			About:   "crashes, pauses and membership changes, with mutual TLS and roles",
			Servers: 3, TLS: true,
			Faults: concatFaults(crashes, pauses, membershipChanges),
		},
		{
			Name:    "partitions",
			About:   "the network splits in halves, or isolates servers, members, lock holders or clients",
			Servers: 3,
			Faults:  concatFaults(partitions, isolatedFollower), Readers: true, Reapers: true, Timers: true, witnessed: true,
		},
		{
			Name:    "one-way",
			About:   "links work in only one direction",
			Servers: 3,
			Faults:  oneWay, witnessed: true,
		},
		{
			Name:    "one-way-link",
			About:   "the link between the leader and one follower works in only one direction; the leader must not change",
			Servers: 3,
			Faults: []nemesis.Fault{
				fault(nemesis.OneWayLink, nemesis.Leader, 2*time.Second, 3*time.Second),
				fault(nemesis.OneWayLink, nemesis.Follower, 2*time.Second, 3*time.Second),
			},
		},
		{
			Name:    "bridges",
			About:   "two halves of the cluster are connected only through one server",
			Servers: 5,
			Faults:  bridges, witnessed: true,
		},
		{
			Name:    "bad-links",
			About:   "links flap, are throttled, or drop, delay, duplicate and reorder frames",
			Servers: 3,
			Faults:  badLinks,
		},
		{
			Name:    "split-brain",
			About:   "the leader is partitioned or paused, and then returns, or learns late of its successor",
			Servers: 3,
			Faults:  concatFaults(lostLeaders, overlappingLeaders), witnessed: true,
		},
		{
			Name:    "no-read-leases",
			About:   "split-brain and an isolated follower, with --read-leases=off",
			Servers: 3,
			Faults:  concatFaults(lostLeaders, overlappingLeaders, isolatedFollower), witnessed: true, noReadLeases: true,
		},
		agentScenario(false),
		agentScenario(true),
		{
			Name:    "everything",
			About:   "all network and process faults, two at a time",
			Servers: 5, Together: true, Sampled: true,
			Faults: concatFaults(partitions, oneWay, bridges, badLinks, crashes, pauses, membershipChanges, rollingUpdates),
		},
		{
			Name:    "storm",
			About:   "all network, process, membership and disk faults, two at a time, with a snapshot every few hundred entries",
			Servers: 5, Together: true, Sampled: true, Compact: true,
			Faults: concatFaults(partitions, oneWay, bridges, badLinks, crashes, pauses, membershipChanges, rollingUpdates,
				powerLosses, badDisks),
		},
		{
			Name:    "clocks",
			About:   "clocks drift by up to 10% or jump forward, and wall clocks jump, while members and leaders are paused",
			Servers: 3, Together: true, Timers: true,
			Faults: concatFaults(clocks, pauses),
		},
		{
			Name:    "clocks-beyond",
			About:   "a partitioned member's clock runs at a tenth of its rate; the checkers must find two owners",
			Servers: 3,
			Breaks:  []string{"owner"},
			Faults:  []nemesis.Fault{unsafeFault(nemesis.Crawl, nemesis.Member)},
		},
		{
			Name:    "server-clocks-beyond",
			About:   "a partitioned server's clock runs at a tenth of its rate; the checkers must find stale reads",
			Servers: 3, Readers: true, ReadLease: time.Second,
			Breaks: staleReadCheckers,
			Faults: []nemesis.Fault{unsafeFault(nemesis.Crawl, nemesis.Follower)},
		},
		{
			Name: "locks-unfenced",
			About: "lock holders are paused past their lease and write without fencing; " +
				"the checkers must find the stale writes",
			Servers: 3, Unfenced: true,
			Breaks: []string{"fence"},
			Faults: []nemesis.Fault{unsafeFault(nemesis.Pause, nemesis.Locker)},
		},
		{
			Name:    "stale-lookups",
			About:   "servers are partitioned and clients treat stale reads as current; the checkers must find them",
			Servers: 3, Readers: true, Stale: true,
			Breaks: staleReadCheckers,
			Faults: []nemesis.Fault{
				unsafeFault(nemesis.CutPeers, nemesis.Follower),
				unsafeFault(nemesis.CutPeers, nemesis.Leader),
			},
		},
		{
			Name: "updates-unclaimed",
			About: "members load state without raising its fence, and release it while they write; " +
				"the checkers must find the lost updates",
			Servers: 3, Unclaimed: true,
			Breaks: []string{"updates"},
		},
		{
			Name:    "turmoil",
			About:   "crashes and pauses, two at a time",
			Servers: 3, Together: true,
			Faults: concatFaults(crashes, pauses),
		},
		{
			Name: "failovers",
			About: "the leader is killed, drops large packets, has its ports closed, or is lost with its zone; " +
				"leases and locks must last, and calls resume",
			Servers: 5, Site: regions, Available: true,
			Faults: failovers,
		},
		{
			Name:    "slow-failover",
			About:   "the leader is killed while all disks are slow; leases and locks must last, and calls resume",
			Servers: 3, Site: region, Available: true,
			Faults: slowFailovers,
		},
		{
			Name: "glitches",
			About: "links stall, a proxy restarts, one path is lost, or a follower loses its peers; " +
				"leases and locks must last, calls resume, and the leader must not change",
			Servers: 3, Site: region, Available: true,
			Faults: glitches,
		},
		{
			Name: "planned-steps",
			About: "servers hand over and restart, also while DNS is down; " +
				"leases and locks must last, calls resume, and a step may cost one election",
			Servers: 3, Site: zone, Available: true,
			Faults: plannedSteps,
		},
	}
}

// Find returns the scenario with the given name.
func Find(name string) (Scenario, bool) {
	for _, s := range Scenarios() {
		if s.Name == name {
			return s, true
		}
	}
	return Scenario{}, false
}
