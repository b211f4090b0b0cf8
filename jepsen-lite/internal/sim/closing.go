package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// closingScenes are the scenes that end a run. Each is used for numOpenings consecutive seeds, so
// the combinations of an opening and a closing repeat every 48 seeds.
var closingScenes = []func(p *Plan, r *rand.Rand, at time.Duration) []Fault{
	(*Plan).transferDuringIsolation,
	(*Plan).staleLeaderServes,
	(*Plan).contestedElections,
	(*Plan).lateSessionResponse,
	(*Plan).blockScene,
	(*Plan).outdatedCandidate,
	(*Plan).staleMemberReports,
	(*Plan).delayedForwarding,
}

// addClosingScene appends a scene after all other faults have ended, and leaves those unchanged.
// Some violations are visible only after a quiet period, because a new leader completes no removals
// at first.
func (p *Plan) addClosingScene(r *rand.Rand) {
	draw := closingScenes[p.Seed/uint64(numOpenings)%uint64(len(closingScenes))]
	if p.missesReplacement() {
		draw = (*Plan).missedReplacement
	}
	scene := draw(p, r, (max(p.Length, endOf(p.Faults)) + 3*time.Second).Round(time.Millisecond))
	for i := range scene {
		scene[i].Closing = true
	}
	p.Faults = append(p.Faults, scene...)
	p.Length = endOf(p.Faults)
}

// transferDuringIsolation isolates a member or lock holder for longer than its lease, and transfers
// leadership just afterwards. The new leader does not know which leases the previous one granted.
func (p *Plan) transferDuringIsolation(r *rand.Rand, at time.Duration) (list []Fault) {
	host := fmt.Sprint("m", r.IntN(p.Members)+1)
	if r.IntN(2) == 0 {
		host = fmt.Sprint("l", r.IntN(p.Lockers)+1)
	} else {
		list = append(list, Fault{Kind: Gather, At: at, For: 2 * time.Second, Hosts: []string{host}})
		at += 2 * time.Second
	}
	away := Fault{Kind: Isolate, At: at, For: p.realTTL(host) + between(r, time.Second, 3*time.Second), Hosts: []string{host}}
	end := Fault{Kind: Transfer, At: away.At + between(r, 20*time.Millisecond, 300*time.Millisecond)}
	return append(list, away, end)
}

// staleLeaderServes makes the patient server the leader and partitions it from the other servers
// only, until its successor considers its last leases expired. Members and lock holders can still
// reach it.
func (p *Plan) staleLeaderServes(r *rand.Rand, at time.Duration) []Fault {
	return []Fault{
		{Kind: Transfer, At: at, Hosts: []string{p.Patient}},
		{
			Kind: Strand,
			At:   at + between(r, time.Second, 2*time.Second),
			For:  between(r, 11*time.Second, 15*time.Second), Hosts: []string{leaderNow},
		},
	}
}

// contestedElections kills the leader three times while the links between servers are so slow that
// two servers can become candidates concurrently.
func (p *Plan) contestedElections(r *rand.Rand, at time.Duration) (list []Fault) {
	for _, s := range p.hosts("s", p.Servers) {
		list = append(list, Fault{
			Kind: Slow, At: at, For: 12 * time.Second, Hosts: []string{s},
			Delay: between(r, 80*time.Millisecond, 200*time.Millisecond),
		})
	}
	for n := range 3 {
		list = append(list, Fault{
			Kind: Kill, At: at + time.Duration(1+4*n)*time.Second,
			For: between(r, 100*time.Millisecond, time.Second), Hosts: []string{leaderNow},
		})
	}
	return list
}

// lateSessionResponse tests a session's lease against a late keepalive response. It takes a lock
// holder through four stages:
//   - Slow links, which make it keep its lock.
//   - Delayed incoming messages.
//   - No outgoing messages, while the response to its last keepalive still arrives.
//   - Isolation, for longer than its lease.
//
// The scene is aligned to fit within the lifetime of one set of lock names, because no client waits
// for older locks.
func (p *Plan) lateSessionResponse(r *rand.Rand, at time.Duration) []Fault {
	host := []string{fmt.Sprint("l", r.IntN(p.Lockers)+1)}
	slow := Fault{
		Kind: Slow, At: (at + identityLifetime - 1).Truncate(identityLifetime) + 1200*time.Millisecond,
		Delay: between(r, 10*time.Millisecond, 50*time.Millisecond), Hosts: host,
	}
	lag := Fault{
		Kind: Lag, At: slow.At + between(r, 2500*time.Millisecond, 3500*time.Millisecond),
		Delay: between(r, 700*time.Millisecond, 900*time.Millisecond), Hosts: host,
	}
	mute := Fault{Kind: OneWay, At: lag.At + between(r, 2200*time.Millisecond, 3*time.Second), Hosts: host}
	away := Fault{
		Kind: Isolate, At: mute.At + 2*lag.Delay + 4*p.Latency,
		For: p.realTTL(host[0]) + between(r, time.Second, 3*time.Second), Hosts: host,
	}
	slow.For, lag.For, mute.For = away.At-slow.At, away.At-lag.At, away.At+away.For-mute.At
	return []Fault{slow, lag, mute, away}
}

// blockScene blocks a member and then some identities. Blocks are short, and while other faults are
// active few placements are attempted that could violate one.
func (p *Plan) blockScene(r *rand.Rand, at time.Duration) []Fault {
	list := []Fault{{
		Kind: Block, At: at, For: between(r, 2*time.Second, 4*time.Second),
		Hosts: []string{fmt.Sprint("m", r.IntN(p.Members)+1)},
	}}
	at = endOf(list) + 500*time.Millisecond
	for range 3 {
		list = append(list, Fault{Kind: BlockIdentity, At: at, For: between(r, 2*time.Second, 4*time.Second)})
		at += 100 * time.Millisecond
	}
	return list
}

// outdatedCandidate partitions a follower so that it falls behind, and reconnects it just after the
// leader is killed. It becomes a candidate like the others, and must not win.
func (p *Plan) outdatedCandidate(r *rand.Rand, at time.Duration) []Fault {
	behind := Fault{Kind: Strand, At: at, For: between(r, 4*time.Second, 6*time.Second), Hosts: []string{followerNow}}
	ended := Fault{
		Kind: Kill, At: endOf([]Fault{behind}) - between(r, 500*time.Millisecond, 1500*time.Millisecond),
		For: between(r, 3*time.Second, 4*time.Second), Hosts: []string{leaderNow},
	}
	return []Fault{behind, ended}
}

// staleMemberReports repeatedly delays a member's outgoing messages while identities move to and
// from it. Its confirmations and releases arrive after it has been chosen again.
func (p *Plan) staleMemberReports(r *rand.Rand, at time.Duration) (list []Fault) {
	for range 3 {
		late := p.muteMember(r, at)
		list = append(list, append(late, late[1], late[1])...)
		at = endOf(list) + 500*time.Millisecond
	}
	return list
}

// delayedForwarding partitions a follower from the other servers, and soon afterwards from all
// hosts. A client that called it in between gets a response from another server and continues,
// before the original request reaches the leader.
func (p *Plan) delayedForwarding(r *rand.Rand, at time.Duration) []Fault {
	list := []Fault{{Kind: Transfer, At: at, Hosts: []string{p.Patient}}}
	for range 2 {
		for _, s := range p.hosts("s", p.Servers) {
			if s == p.Patient {
				continue
			}
			exclusive := Fault{
				Kind: Strand, At: endOf(list) + between(r, time.Second, 1500*time.Millisecond),
				For: between(r, 3*time.Second, 5*time.Second), Hosts: []string{s},
			}
			away := Fault{Kind: Isolate, At: exclusive.At + between(r, 300*time.Millisecond, 800*time.Millisecond), Hosts: exclusive.Hosts}
			away.For = exclusive.At + exclusive.For - away.At
			list = append(list, exclusive, away)
		}
	}
	return list
}

// realTTL returns the real duration of a lease that is measured by the clock of host.
func (p *Plan) realTTL(host string) time.Duration {
	return ttl * 100 / time.Duration(p.Rates[host])
}
