package leaderdial

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/berth/berth/lookupclient/apiv1"
)

// This file has the part of a leaderSearch that falls back to a relay through a follower.

const (
	// relayDelay is how long an attempt may be in flight before the search also tries a relay. It
	// lets a distant leader respond, and leaves a member time to renew its lease after an election.
	relayDelay = 500 * time.Millisecond
	// turnWait is how long a direct attempt waits for its turn, because the one ahead of it may hang.
	// A relayed attempt waits twice as long: the one ahead of it has reached a server directly.
	turnWait = time.Second
	// turnWeight is the weight of a relayed attempt. A direct one has weight 1.
	turnWeight = 1 << 20
)

// route is a way to the leader: an endpoint, and the name of the leader if the server at that
// endpoint is to relay the stream.
type route struct{ address, relayTo string }

// considerRelay updates the relays to try after an attempt that yielded no stream.
func (x *leaderSearch) considerRelay(res dialResult) {
	if res.relayTo != "" {
		x.relayFailedAt[res.route] = time.Now()
	}
	// While leadership moves, a relay and its leader can name each other's leader. Following them
	// without a pause would be a busy loop.
	if next := (route{res.address, res.leaderName}); res.leaderName != "" && res.leaderName != res.relayTo && time.Since(x.relayFailedAt[next]) >= dialStagger {
		if !slices.ContainsFunc(x.relays, func(r route) bool { return r.relayTo == next.relayTo }) {
			x.relayBy = time.Now().Add(relayDelay)
			if direct, ok := x.pending[route{address: res.leader}]; ok {
				x.relayBy = direct.started.Add(relayDelay)
			}
		}
		x.relays = slices.DeleteFunc(x.relays, func(r route) bool { return r.address == res.address })
		x.relays = append(x.relays, next)
	}
	// A leader that has not begun its tenure redirects to no server. It is reachable, and a relay that
	// happened to arrive a moment later would stay in use.
	if res.leader != "" {
		x.named[res.leader] = true
	} else if res.err == nil && res.leaderName == "" && res.relayTo == "" && x.named[res.address] {
		x.leaderRefused = true
	}
	// Followers refuse a member for only these reasons. Any other comes from the leader, and a
	// relay would merely repeat it.
	if reason, _, _ := apiv1.ReasonOf(res.err); reason != "" && res.relayTo == "" && reason != apiv1.ReasonClusterMismatch && reason != apiv1.ReasonPermissionDenied {
		x.leaderRefused = true
	}
}

// nextRelay returns how long to wait before the first of x.relays is tried. ok is false if there is
// none to try. Direct attempts come first, including untried ones, but only until x.relayBy: waiting
// for each unreachable server would outlast the lease.
func (x *leaderSearch) nextRelay(untried int) (wait time.Duration, ok bool) {
	if untried > 0 {
		wait = relayDelay
	}
	for _, a := range x.pending {
		wait = max(wait, relayDelay-time.Since(a.started))
	}
	wait = min(wait, max(0, time.Until(x.relayBy)))
	return wait, len(x.relays) > 0 && !x.leaderRefused
}

// takeTurn keeps a relayed attempt from exchanging its first message while another attempt does.
// The leader keeps only the stream that arrives last, but the member keeps the one that responds
// first. On a slow network they could otherwise disagree every time.
func takeTurn(ctx context.Context, turns *semaphore.Weighted, r route) (release func()) {
	weight, wait := int64(1), turnWait
	if r.relayTo != "" {
		weight, wait = turnWeight, 2*turnWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if turns.Acquire(ctx, weight) != nil {
		return func() {}
	}
	return func() { turns.Release(weight) }
}
