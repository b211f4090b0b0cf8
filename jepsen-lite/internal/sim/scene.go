package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// randomScene returns a short sequence of faults that starts at time at and tests a rule of the
// lease protocol. Typically a lease holder is partitioned, for less or more than its lease, from
// the servers that wait for the lease to expire, while its clients can still reach it. The leader
// may change in the meantime.
func (p *Plan) randomScene(r *rand.Rand, at time.Duration) []Fault {
	switch r.IntN(16) {
	case 0, 1:
		return p.isolateLeaseHolder(r, at)
	case 2, 3, 4:
		return p.isolateLeader(r, at)
	case 5, 6:
		return p.isolateOwner(r, at, fmt.Sprint("m", r.IntN(p.Members)+1))
	case 7, 8:
		return p.isolateOwner(r, at, fmt.Sprint("l", r.IntN(p.Lockers)+1))
	case 9:
		return p.slowLeaseHolder(r, at)
	case 10, 11:
		return p.muteMember(r, at)
	case 12:
		return p.deafLeader(r, at)
	case 13:
		return p.muteLeader(r, at, r.IntN(2) == 0)
	case 14:
		return p.lateConfirmation(r, at, fmt.Sprint("m", r.IntN(p.Members)+1))
	}
	return p.lateConfirmation(r, at, fmt.Sprint("l", r.IntN(p.Lockers)+1))
}

// opening selects the first scene of a run. These are the scenes that most need a healthy cluster
// to start from. Consecutive seeds cycle through them.
type opening uint64

const (
	openDeafLeader opening = iota
	openLaggingHolder
	openLateConfirmation
	openSlowHolder
	openMuteLeader
	openLeaderPartition
	numOpenings
)

// openingScene returns the faults of opening o.
func (p *Plan) openingScene(r *rand.Rand, o opening, at time.Duration) []Fault {
	switch o {
	case openLaggingHolder:
		return p.laggingLeaseHolder(r, at)
	case openLateConfirmation:
		host := fmt.Sprint("m", r.IntN(p.Members)+1)
		gather := Fault{Kind: Gather, At: at, For: 2 * time.Second, Hosts: []string{host}}
		return append([]Fault{gather}, p.lateConfirmation(r, at+gather.For, host)...)
	case openSlowHolder:
		return p.slowLeaseHolder(r, at)
	case openMuteLeader:
		once := p.muteLeader(r, at, false)
		return append(once, p.muteLeader(r, endOf(once)+2*time.Second, true)...)
	case openLeaderPartition:
		return p.partitionLeaderWithOwners(r, at)
	}
	deposed := p.deposedLeader(r, at)
	return append(deposed, p.deafLeader(r, endOf(deposed)+time.Second)...)
}

// between returns a random duration between from and to, rounded to a millisecond.
func between(r *rand.Rand, from, to time.Duration) time.Duration {
	return (from + time.Duration(r.Int64N(int64(to-from)))).Round(time.Millisecond)
}

// isolateLeaseHolder partitions a server that holds a read lease. It usually picks the patient
// server, whose clock may be the slow one.
func (p *Plan) isolateLeaseHolder(r *rand.Rand, at time.Duration) []Fault {
	one := Fault{
		Kind: Strand, At: at.Round(time.Millisecond), For: between(r, time.Second, 9*time.Second),
		Hosts: []string{followerNow}, Delay: linkDelay(r, 150*time.Millisecond),
	}
	if r.IntN(4) == 0 {
		return p.withLeaderChange(r, one)
	}
	away := Fault{Kind: Transfer, At: one.At, Hosts: []string{impatientNow}}
	one.At += between(r, 500*time.Millisecond, 4*time.Second)
	one.Hosts = []string{p.Patient}
	return append([]Fault{away}, p.withLeaderChange(r, one)...)
}

// slowLeaseHolder slows a follower's disk, so that it applies entries about as late as a read lease
// holder may. With short leases it sometimes has none, and is granted one for an index that it has
// not reached.
func (p *Plan) slowLeaseHolder(r *rand.Rand, at time.Duration) []Fault {
	one := Fault{
		Kind: SlowDisk, At: at.Round(time.Millisecond), For: between(r, 6*time.Second, 14*time.Second), Hosts: []string{followerNow},
		Delay: between(r, 80*time.Millisecond, 240*time.Millisecond),
	}
	if p.ReadLease > 0 {
		one.Delay, one.Read = between(r, 130*time.Millisecond, 200*time.Millisecond), true
	}
	return []Fault{one}
}

// laggingLeaseHolder delays the messages to a follower, about as much as a read lease holder may
// lag. Short leases then arrive late, and sometimes expire before the next one. It picks the
// patient server, whose clock may be the slow one.
func (p *Plan) laggingLeaseHolder(r *rand.Rand, at time.Duration) []Fault {
	return []Fault{
		{Kind: Transfer, At: at.Round(time.Millisecond), Hosts: []string{impatientNow}},
		{
			Kind: Lag, At: at.Round(time.Millisecond) + time.Second, For: between(r, 6*time.Second, 12*time.Second),
			Hosts: []string{p.Patient}, Delay: between(r, 60*time.Millisecond, 100*time.Millisecond), Read: true,
		},
	}
}

// ttl is the lease duration of members and sessions.
const ttl = 5 * time.Second

// lateConfirmation slows all disks, so that a keepalive response arrives long after the leadership
// check from which the lease is counted. With only its own disk slow, the leader would hand over.
// The scene then cuts the host's outgoing links, lets the response to its last keepalive arrive, and
// isolates it for longer than its lease.
func (p *Plan) lateConfirmation(r *rand.Rand, at time.Duration, host string) []Fault {
	commit := between(r, 250*time.Millisecond, 480*time.Millisecond) // a write on the leader, then on a follower
	slow := Fault{Kind: SlowDisk, At: at.Round(time.Millisecond), Hosts: p.hosts("s", p.Servers), Delay: commit / 2}
	mute := Fault{Kind: OneWay, At: slow.At + between(r, 2500*time.Millisecond, 3500*time.Millisecond), Hosts: []string{host}}
	slow.For = mute.At + 2*commit - slow.At // until the keepalives in flight are confirmed
	away := Fault{Kind: Isolate, At: mute.At + 2*commit + 4*p.Latency, Hosts: []string{host}}
	away.For = p.realTTL(host) + between(r, 500*time.Millisecond, 3*time.Second)
	mute.For = away.At + away.For - mute.At
	return []Fault{slow, mute, away}
}

// deposedLeader makes the patient server the leader and partitions it from the other servers, which
// soon elect a successor. Clients keep reading from it, and it serves them until its read lease
// expires.
func (p *Plan) deposedLeader(r *rand.Rand, at time.Duration) []Fault {
	return []Fault{
		{Kind: Transfer, At: at.Round(time.Millisecond), Hosts: []string{p.Patient}},
		{
			Kind: Strand, At: at.Round(time.Millisecond) + between(r, time.Second, 2*time.Second),
			For: between(r, 4*time.Second, 6*time.Second), Hosts: []string{leaderNow}, Read: true,
		},
	}
}

// partitionLeaderWithOwners makes the patient server the leader and partitions it, together with a
// member and a lock holder, for longer than their leases. It keeps responding to them for a while
// after a successor has been elected. The clients that wait for their identities and locks are on
// the successor's side.
func (p *Plan) partitionLeaderWithOwners(r *rand.Rand, at time.Duration) []Fault {
	member, locker := fmt.Sprint("m", r.IntN(p.Members)+1), fmt.Sprint("l", r.IntN(p.Lockers)+1)
	away := Fault{Kind: Transfer, At: at.Round(time.Millisecond), Hosts: []string{p.Patient}}
	gather := Fault{Kind: Gather, At: away.At + time.Second, For: 2 * time.Second, Hosts: []string{member}}
	cut := Fault{Kind: Partition, At: gather.At + gather.For + between(r, 0, time.Second), Side: map[string]int{}}
	cut.For = max(p.realTTL(member), p.realTTL(locker)) + between(r, 2*time.Second, 4*time.Second)
	for _, h := range p.allHosts() {
		cut.Side[h] = 1
	}
	cut.Side[member], cut.Side[locker], cut.Side[leaderNow] = 0, 0, 0
	return []Fault{away, gather, cut}
}

// deafLeader cuts the links to the leader but not from it. The followers receive its entries, but
// it never gets their acknowledgments. A successor is elected and commits those entries. Clients
// send writes to the leader just before the cut.
func (p *Plan) deafLeader(r *rand.Rand, at time.Duration) []Fault {
	return []Fault{{
		Kind: Deaf, At: at.Round(time.Millisecond), For: between(r, 5*time.Second, 9*time.Second), Hosts: []string{leaderNow},
		Delay: between(r, 30*time.Millisecond, 120*time.Millisecond),
	}}
}

// isolateLeader partitions the leader, which still considers itself the leader for a while. It is
// cut off either from the other servers only, or from all but a few hosts that renew their leases
// with it while a new leader waits for those to expire.
func (p *Plan) isolateLeader(r *rand.Rand, at time.Duration) (list []Fault) {
	one := Fault{Kind: Strand, At: at.Round(time.Millisecond), For: between(r, time.Second, 9*time.Second), Hosts: []string{leaderNow}}
	if r.IntN(3) > 0 {
		one = Fault{Kind: Partition, At: one.At, For: between(r, 5*time.Second, 14*time.Second), Side: p.leaderSide(r)}
	} else {
		one.Delay = linkDelay(r, 150*time.Millisecond)
		if r.IntN(2) == 0 {
			one.For = between(r, 700*time.Millisecond, 2*time.Second) // it reconnects before it notices
		}
	}
	if r.IntN(4) == 0 {
		return p.withLeaderChange(r, one)
	}
	// The patient server leads only after a transfer, because the others become candidates first.
	list = append(list, Fault{Kind: Transfer, At: one.At, Hosts: []string{p.Patient}})
	one.At += between(r, time.Second, 3*time.Second)
	return append(list, one)
}

// isolateOwner isolates a member or lock holder. The leader often stays the same, because a new
// leader completes no removal until the previous read leases expire, and by then the member's lease
// has almost expired too.
func (p *Plan) isolateOwner(r *rand.Rand, at time.Duration, host string) []Fault {
	one := Fault{
		Kind: Isolate, At: at.Round(time.Millisecond), For: between(r, 4*time.Second, 14*time.Second),
		Hosts: []string{host}, Delay: linkDelay(r, 300*time.Millisecond),
	}
	return p.withLeaderChange(r, one)
}

// muteMember delays a member's outgoing messages while an identity moves to and from it. Its
// confirmations and releases arrive after it has been chosen again.
func (p *Plan) muteMember(r *rand.Rand, at time.Duration) []Fault {
	one := Fault{
		Kind: OneWay, At: at.Round(time.Millisecond), For: between(r, time.Second, 4*time.Second),
		Hosts: []string{fmt.Sprint("m", r.IntN(p.Members)+1)},
	}
	return []Fault{one, {Kind: Shuffle, At: one.At, For: one.For + time.Second, Hosts: one.Hosts}}
}

// linkDelay draws the extra latency of a host that is about to be isolated: between least and three
// times least, or zero in one case out of three.
func linkDelay(r *rand.Rand, least time.Duration) time.Duration {
	if r.IntN(3) == 0 {
		return 0
	}
	return between(r, least, 3*least)
}

// withLeaderChange returns the fault one. In half of the cases it adds a fault that ends the
// leader's tenure shortly after the isolation starts.
func (p *Plan) withLeaderChange(r *rand.Rand, one Fault) []Fault {
	after := Fault{At: one.At + one.duration() - one.For + between(r, 0, time.Second), Hosts: []string{leaderNow}}
	switch r.IntN(8) {
	case 0, 1:
		after.Kind, after.Hosts = Transfer, nil
	case 2:
		after.Kind, after.For = Kill, between(r, 50*time.Millisecond, 600*time.Millisecond)
	case 3:
		after.Kind, after.For = Strand, between(r, 500*time.Millisecond, 4*time.Second)
	default:
		return []Fault{one}
	}
	return []Fault{one, after}
}

// leaderSide returns a partition with the leader, a member and some random hosts on side 0, and the
// other servers on side 1.
func (p *Plan) leaderSide(r *rand.Rand) map[string]int {
	side := map[string]int{}
	for _, h := range p.allHosts() {
		side[h] = 1
		if h[0] != 's' {
			side[h] = r.IntN(3)
		}
	}
	here := r.IntN(p.Members)
	side[fmt.Sprint("m", here+1)] = 0
	side[fmt.Sprint("m", (here+1)%p.Members+1)] = 1 // takes over the first member's identities
	side[fmt.Sprint("c", r.IntN(p.Clients)+1)] = 1  // requests those identities
	side[leaderNow] = 0
	return side
}

// muteLeader cuts the links from the leader to the other servers, so that its messages arrive after
// they have elected a successor. If deaf is set, the links to it are cut too, and heal later.
func (p *Plan) muteLeader(r *rand.Rand, at time.Duration, deaf bool) []Fault {
	mute := Fault{
		Kind: OneWay, At: at.Round(time.Millisecond), For: between(r, 1300*time.Millisecond, 2900*time.Millisecond),
		Hosts: []string{leaderNow}, Delay: between(r, 30*time.Millisecond, 80*time.Millisecond),
	}
	if !deaf {
		return []Fault{mute}
	}
	mute.For = between(r, 4500*time.Millisecond, 6*time.Second)
	return []Fault{
		mute,
		{Kind: Deaf, At: mute.At + slowFor + 400*time.Millisecond, For: mute.For + 2*time.Second, Hosts: []string{leaderNow}},
	}
}
