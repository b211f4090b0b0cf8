package leaderdial

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// watchRetryMin and watchRetryMax bound the delay after no follower could be watched.
const watchRetryMin, watchRetryMax = 250 * time.Millisecond, 10 * time.Second

// Watch waits at a follower for the successor of a member's leader. A leader whose machine
// has died closes no stream, and keepalives would take seconds to show that.
type Watch struct {
	// Successor receives the new leader's address, which may be empty. It is nil if nothing is watched.
	Successor chan string
	cancel    context.CancelFunc
}

// Start replaces the watch with one for the leader that sent w on s.
func (f *Watch) Start(ctx context.Context, d *Dialer, s *Stream, w *apiv1.Welcome) {
	f.Stop()
	if w.Term == 0 || s.Relayed { // a relay ends the stream when the leader changes
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	successor := make(chan string, 1)
	f.Successor, f.cancel = successor, cancel
	d.Tasks.Go(func() {
		if next := d.watchFollowers(ctx, s.Address, w); next != nil {
			successor <- next.Address
		}
	})
}

// Stop ends the watch, if there is one.
func (f *Watch) Stop() {
	if f.cancel != nil {
		f.cancel()
	}
	*f = Watch{}
}

// watchFollowers watches one server after the other until one reports a successor of the leader at
// leaderAddress. It returns nil if ctx ends first.
func (d *Dialer) watchFollowers(ctx context.Context, leaderAddress string, w *apiv1.Welcome) *apiv1.WatchLeaderResponse {
	for wait := watchRetryMin; ; wait = min(2*wait, watchRetryMax) {
		for _, address := range d.followerAddresses(leaderAddress) {
			if ctx.Err() != nil {
				return nil
			}
			if next := d.watchFollower(ctx, address, w); next != nil {
				return next
			}
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}

// balancerTries is how often a round tries a load balancer, which may choose the leader again.
const balancerTries = 3

// followerAddresses returns the addresses to try for a follower, the configured ones first.
func (d *Dialer) followerAddresses(leaderAddress string) []string {
	others := func(list []string) []string {
		return slices.DeleteFunc(shuffled(list), func(address string) bool { return address == leaderAddress })
	}
	list, discovered := others(d.Cluster.Endpoints.Configured()), d.Cluster.Endpoints.Discovered()
	if d.Cluster.Endpoints.MayBeBalancer(leaderAddress) && len(discovered) > 1 {
		list = append(list, slices.Repeat([]string{leaderAddress}, balancerTries)...)
	}
	return append(list, others(discovered)...)
}

// watchFollower watches one server, on a connection of its own.
func (d *Dialer) watchFollower(ctx context.Context, address string, w *apiv1.Welcome) *apiv1.WatchLeaderResponse {
	conn, conns, err := d.Cluster.ConnectTo(address)
	if err != nil {
		return nil
	}
	defer func() {
		conns.CloseAll()
		_ = conn.Close()
	}()
	return d.Cluster.AwaitSuccessor(ctx, conn, w.Server, w.Term)
}

func shuffled(list []string) []string {
	list = slices.Clone(list)
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}
