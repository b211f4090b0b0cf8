package nemesis

import (
	"fmt"
	"time"
)

// Kind is a type of fault.
type Kind string

// The kinds of faults. Cut through RestartProxy need a network whose links can be changed.
const (
	// Cut partitions the target from all other hosts.
	Cut Kind = "cut"
	// CutPeers partitions a server from the other servers only. Clients and members still reach it.
	CutPeers Kind = "cut-peers"
	// Mute drops all traffic from the target. Deaf drops all traffic to it.
	Mute Kind = "mute"
	Deaf Kind = "deaf"
	// OneWayLink drops the traffic from the leader to one follower, or the reverse if the target is
	// Follower. The leader must not change, so it must not overlap another fault.
	OneWayLink Kind = "one-way-link"
	// Halve splits the servers into a majority and a minority, and assigns every other host to one
	// side. With the target LeaderZone, the minority is that zone, one member and one lock holder.
	Halve Kind = "halve"
	// Bridge splits the servers into two halves, with one server connected to both.
	Bridge Kind = "bridge"
	// Flap partitions and reconnects the target several times per second.
	Flap Kind = "flap"
	// Lose drops a fraction of the frames. Slow delays, reorders and duplicates them. Throttle
	// limits the bandwidth.
	Lose     Kind = "lose"
	Slow     Kind = "slow"
	Throttle Kind = "throttle"
	// CutPath cuts the link between the leader and the target. Without a target, it cuts the link
	// between any server and any other server or member.
	CutPath Kind = "cut-path"
	// DropLarge drops the large packets between the target and the other servers, as a wrong MTU does.
	DropLarge Kind = "drop-large"
	// ClosePorts drops the traffic to the target's listening ports. Its outgoing connections still work.
	ClosePorts Kind = "close-ports"
	// Stall repeatedly partitions the target for a moment: the leader for much less than an election
	// timeout, and any other for longer.
	Stall Kind = "stall"
	// LagCut delays the traffic to the leader, and then acts like Cut. LagTransfer then acts like
	// TransferOnce instead. Both make two leaders overlap.
	LagCut      Kind = "lag-cut"
	LagTransfer Kind = "lag-transfer"
	// SilentDNS partitions [DNSHost], and then acts like Restart.
	SilentDNS Kind = "silent-dns"
	// RestartProxy repeatedly restarts a TCP proxy between the servers. It needs a [Proxied] world.
	RestartProxy Kind = "restart-proxy"

	// Kill sends SIGKILL and restarts the target at the end. Pause sends SIGSTOP, and SIGCONT at
	// the end. Restart shuts the target down gracefully and restarts it at the end.
	Kill    Kind = "kill"
	Pause   Kind = "pause"
	Restart Kind = "restart"
	// Transfer repeatedly transfers leadership. TransferOnce does so once.
	Transfer     Kind = "transfer"
	TransferOnce Kind = "transfer-once"
	// Replace adds a server and permanently removes the target.
	Replace Kind = "replace"
	// Damage kills a server, flips bits in one of its files or truncates it, and restarts the
	// server. If the server refuses to start, as it should, it is replaced.
	Damage Kind = "damage"

	// Block puts the target on the block list until the end. BlockIdentity does the same with one
	// of the identities that clients use.
	Block         Kind = "block"
	BlockIdentity Kind = "block-identity"
	// Drain drains a member until the end: it releases its placements and gets no new ones.
	Drain Kind = "drain"
	// Cordon cordons a member until the end: it keeps its placements and gets no new ones.
	Cordon Kind = "cordon"
	// Overload requests far more placements than the members can absorb. It must not overlap
	// another fault.
	Overload Kind = "overload"

	// PowerLoss kills the target, discards its unsynced data at the same instant, and restarts it
	// at the end. TornLoss keeps a random part of the unsynced data. These and the next six kinds
	// need disks that fail on demand.
	PowerLoss Kind = "power-loss"
	TornLoss  Kind = "torn-loss"
	// FullDisk fills the disk. SlowDisk delays syncs. BadDisk fails all syncs or all writes.
	// BadReads fails reads of some or all files, on a running server or on one that it kills and
	// restarts. If the fault makes a server exit, the server is restarted at the end.
	FullDisk Kind = "full-disk"
	SlowDisk Kind = "slow-disk"
	BadDisk  Kind = "bad-disk"
	BadReads Kind = "bad-reads"
	// SlowLeader delays the leader's syncs by so much that it must hand over before the end. It must
	// not overlap another fault.
	SlowLeader Kind = "slow-leader"
	// SlowFailover delays the syncs of all servers, and then acts like Kill.
	SlowFailover Kind = "slow-failover"

	// The remaining kinds need processes whose clocks can be skewed:
	//   - Drift runs a clock up to 10% fast or slow, which leases tolerate.
	//   - WallJump moves the wall clock by up to a day. Nothing may depend on the wall clock.
	//   - Forward advances the clock of a member or lock holder, as if it had been paused.
	//   - Crawl runs a clock at a tenth of its rate and partitions the target (a server only from
	//     the other servers). No lease is safe under this fault.
	Drift    Kind = "drift"
	WallJump Kind = "wall-jump"
	Forward  Kind = "forward"
	Crawl    Kind = "crawl"
)

// Target is the role of the processes that a fault affects.
type Target string

// The targets.
const (
	Leader   Target = "leader"
	Follower Target = "follower"
	Server   Target = "server" // any one server
	Minority Target = "minority"
	Servers  Target = "servers" // all servers
	Member   Target = "member"
	Locker   Target = "locker"
	Client   Target = "client"   // a client process
	Clients  Target = "clients"  // the clients in the test's own process
	Everyone Target = "everyone" // all processes
	None     Target = ""
	// LeaderZone is the largest minority of the servers that includes the leader.
	LeaderZone Target = "leader-zone"
)

// Fault is an entry in a scenario's menu of faults.
type Fault struct {
	Kind   Kind
	Target Target
	// Least and Most are the minimum and maximum duration.
	Least, Most time.Duration
}

// String returns the kind and the target.
func (f Fault) String() string {
	if f.Target == None {
		return string(f.Kind)
	}
	return fmt.Sprintf("%s %s", f.Kind, f.Target)
}

// Network reports whether the fault needs links that can be changed.
func (f Fault) Network() bool {
	switch f.Kind {
	case Cut, CutPeers, Mute, Deaf, OneWayLink, Halve, Bridge, Flap, Crawl, CutPath, Stall, SilentDNS, RestartProxy:
		return true
	}
	return f.Shapes()
}

// Shapes reports whether the fault needs traffic shaping: delay, loss or a bandwidth limit.
func (f Fault) Shapes() bool {
	switch f.Kind {
	case Lose, Slow, Throttle, DropLarge, ClosePorts, LagCut, LagTransfer:
		return true
	}
	return false
}

// Disk reports whether the fault needs disks that fail on demand.
func (f Fault) Disk() bool {
	switch f.Kind {
	case PowerLoss, TornLoss, SlowDisk, SlowLeader, SlowFailover:
		return true
	}
	return f.Fails()
}

// Fails reports whether the fault makes the target's disk unusable, so that the server may exit.
func (f Fault) Fails() bool { return f.Kind == FullDisk || f.Kind == BadDisk || f.Kind == BadReads }

// Clock reports whether the fault needs clocks that can be skewed.
func (f Fault) Clock() bool {
	switch f.Kind {
	case Drift, WallJump, Forward, Crawl:
		return true
	}
	return false
}

// Adds reports whether the fault adds servers to the cluster.
func (f Fault) Adds() bool { return f.Kind == Replace || f.Kind == Damage }

// Orderly reports whether the fault must not stall any client, because it is graceful and affects
// one process at a time, or only adds load.
func (f Fault) Orderly() bool {
	switch f.Kind {
	case Restart:
		return f.Target != Servers && f.Target != Minority && f.Target != Everyone
	case Drain, Cordon, Transfer, TransferOnce, Overload:
		return true
	}
	return false
}

// Blocks reports whether the fault puts a member or an identity on the block list.
func (f Fault) Blocks() bool { return f.Kind == Block || f.Kind == BlockIdentity }

// Step is one scheduled fault of a run.
type Step struct {
	Fault
	// At is the start time, relative to the start of the fault phase. Lasts is the duration.
	At, Lasts time.Duration
	// Draw seeds the remaining choices, such as which follower to pick or how many frames to drop.
	Draw uint64
}

// String returns the start time, the fault and the duration.
func (s Step) String() string {
	return fmt.Sprintf("%6.2fs %s for %.2fs", s.At.Seconds(), s.Fault, s.Lasts.Seconds())
}
