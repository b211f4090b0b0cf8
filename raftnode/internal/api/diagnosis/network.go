package diagnosis

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

const (
	// skewMax is the largest difference between two wall clocks that gets no warning.
	skewMax = time.Second
	// pingsMax is how many round trips must all be slow for a warning. One may be slow by chance.
	pingsMax = 3
	// pingsTimeout limits the pings of one status.
	pingsTimeout = 2 * time.Second
)

// Network checks the leader's links to the other servers, and the settings that must suit them.
type Network struct {
	Timing    raftgroup.Timing
	MemberTTL time.Duration
	// Ping requests a server's progress, without waiting for an index.
	Ping func(ctx context.Context, server string) (*peerv1.ProgressResponse, error)
}

// link is what the leader has measured about one server.
type link struct {
	roundTrip         time.Duration // the shortest
	skew              time.Duration // the least by which the two wall clocks differ
	couldNotReplicate bool
}

// Assess adds warnings to the leader's status.
func (n Network) Assess(ctx context.Context, status *apiv1.StatusResponse) {
	a := assessment{status: status}
	if need := n.Timing.MemberTTL(); n.MemberTTL < need && len(status.Servers) > 1 {
		a.warn(apiv1.Warning_SHORT_LEASE,
			"healthy members may lose their leases in a failover: --member-ttl is %v, and this --timing needs %v",
			n.MemberTTL, need)
	}
	for i, l := range n.measureAll(ctx, status) {
		name := status.Servers[i].Name
		if limit := n.Timing.RoundTripMax(); l.roundTrip > limit {
			a.warn(apiv1.Warning_SLOW_NETWORK, "a round trip from the leader to %s takes %v, and this --timing covers %v",
				name, l.roundTrip.Round(time.Millisecond), limit).Server = name
		}
		if l.skew > skewMax {
			a.warn(apiv1.Warning_CLOCK_SKEW, "the clocks of %s and the leader differ by %v",
				name, l.skew.Round(100*time.Millisecond)).Server = name
		}
		if l.couldNotReplicate {
			a.warn(apiv1.Warning_REPLICATION_STALLED,
				"%s stepped down as the leader, because its heartbeats arrived and its entries did not; "+
					"check the MTU of its links, and the other servers' disks", name).Server = name
		}
	}
}

// measureAll returns a link for each server in status. It is zero for the leader and for
// unreachable servers.
func (n Network) measureAll(ctx context.Context, status *apiv1.StatusResponse) []link {
	ctx, cancel := context.WithTimeout(ctx, pingsTimeout)
	defer cancel()
	links := make([]link, len(status.Servers))
	var pings sync.WaitGroup
	for i, s := range status.Servers {
		if s.Reachable && s.Name != status.Leader {
			pings.Go(func() { links[i] = n.measure(ctx, s.Name) })
		}
	}
	pings.Wait()
	return links
}

func (n Network) measure(ctx context.Context, server string) (l link) {
	for i := range pingsMax {
		sent := time.Now()
		p, err := n.Ping(ctx, server)
		if err != nil {
			break
		}
		received := time.Now()
		if took := received.Sub(sent); i == 0 || took < l.roundTrip {
			l.roundTrip = took
		}
		if p.WallClockUnixMs != 0 {
			clock := time.UnixMilli(p.WallClockUnixMs)
			l.skew = max(l.skew, sent.Sub(clock), clock.Sub(received))
		}
		l.couldNotReplicate = p.CouldNotReplicate
		if l.roundTrip <= n.Timing.RoundTripMax() {
			break
		}
	}
	return l
}
