// Package leaderdial connects a member to the leader. It searches the servers, follows redirects,
// falls back to a relay through a follower, and watches for the leader's successor. It knows nothing
// of leases or activations: the member supplies the first message, and reads the later ones.
package leaderdial

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

const (
	// streamOpenTimeout limits the attempt to open a stream to one server.
	streamOpenTimeout = 3 * time.Second
	// dialStagger is how long the search waits for one server before it also tries the next.
	// Waiting for two unresponsive servers in sequence would outlast a lease.
	dialStagger = 300 * time.Millisecond
)

// Dialer opens the streams of one member. All fields are required.
type Dialer struct {
	Cluster *balancer.Cluster
	Now     func() time.Duration // the member's clock
	Tasks   *sync.WaitGroup      // runs all goroutines, except those of a Stream

	// Classify converts the error of a stream to a reason, and to the error for the caller.
	Classify func(error) (apiv1.Reason, error)
	// IsFinal reports whether every server would respond with such a converted error.
	IsFinal func(error) bool
	// Stopped reports whether the search must dial no further servers.
	Stopped func() bool
}

// leaderSearch is the state of one search for the leader.
type leaderSearch struct {
	results       chan dialResult
	pending       map[route]searchAttempt // attempts in flight
	errs          map[string]error        // by address
	foreignErr    error                   // set if a server of another cluster responded
	sawOwnCluster bool                    // a server of the member's own cluster responded

	relays        []route   // through the followers that have redirected the member; not tried yet
	relayBy       time.Time // when the first of relays is tried at the latest
	relayFailedAt map[route]time.Time
	named         map[string]bool // the addresses in redirects
	leaderRefused bool            // the leader responded with an error, or is not ready
}

// searchAttempt is an attempt in flight.
type searchAttempt struct {
	started    time.Time
	redirected bool // it follows a redirect
}

// Dial searches for the leader, and returns the first stream that a server accepts. The stream
// lasts until it is closed or member is done.
//
// It tries the configured servers in order, moving on when one has responded or after dialStagger, and
// follows redirects. If such a round finds no leader, it tries all discovered servers concurrently.
// While any attempt is still in flight, it repeats the round at doubling intervals, because an election
// may have finished. The server at prevAddress comes last, because it may have become unresponsive. If
// successor is not empty, it is tried first, like a redirect.
//
// If the direct attempts have failed or are overdue, it requests a relay from a follower.
//
// The error is a cluster mismatch only if another cluster responded and the member's own did not.
// One wrong address must not stop a member whose cluster is available.
func (d *Dialer) Dial(member context.Context, first *apiv1.FromMember, prevAddress, successor string) (*Stream, error) {
	ctx, cancel := context.WithCancel(member)
	x := leaderSearch{results: make(chan dialResult), pending: map[route]searchAttempt{}, errs: map[string]error{}, relayFailedAt: map[route]time.Time{}, named: map[string]bool{}}
	defer func() {
		cancel()
		d.Tasks.Go(func() { closeStreams(x.results, len(x.pending)) })
	}()
	turns := semaphore.NewWeighted(turnWeight)
	try := func(r route, redirected bool) bool {
		if _, inFlight := x.pending[r]; inFlight || r.address == "" || member.Err() != nil || d.Stopped() {
			return false
		}
		x.pending[r] = searchAttempt{time.Now(), redirected}
		d.Tasks.Go(func() { x.results <- d.dialOne(member, ctx, r, turns, first) })
		return true
	}
	d.Cluster.Endpoints.AwaitNames(ctx)
	list := moveToEnd(d.Cluster.Endpoints.Configured(), prevAddress)
	tryDiscovered := func() {
		for _, address := range d.Cluster.Endpoints.Discovered() {
			try(route{address: address}, false)
		}
	}
	next, wait, started, begin := list, dialStagger, try(route{address: successor}, true), time.Now()
	for {
		for ; !started && len(next) > 0; next = next[1:] {
			started = try(route{address: next[0]}, false)
		}
		started = false
		var relayDue <-chan time.Time
		if delay, ok := x.nextRelay(len(next)); ok {
			if delay == 0 {
				try(x.relays[0], false)
				x.relays, x.relayBy = x.relays[1:], time.Now().Add(relayDelay)
				continue
			}
			relayDue = time.After(delay)
		}
		if len(x.pending) == 0 {
			return nil, x.err()
		}
		select {
		case res := <-x.results:
			redirected := x.pending[res.route].redirected
			delete(x.pending, res.route)
			if res.stream != nil {
				return res.stream, nil
			}
			if d.IsFinal(res.err) {
				return nil, res.err
			}
			x.record(res, d.Cluster.Endpoints)
			if res.relayTo != "" {
				if time.Since(begin) >= streamOpenTimeout {
					continue // servers that disagree about the leader must not prolong the search
				}
				wait = dialStagger // an attempt that hangs must not delay the news of an election
			}
			x.considerRelay(res)
			endsRound := len(next) == 0 && !redirected && slices.Contains(list, res.address)
			if endsRound && res.leader == "" && !x.foundLeader() && time.Since(begin) < streamOpenTimeout {
				// The configured servers may be partitioned from the majority. Behind a load balancer
				// the others hang, so they must not delay the next round.
				tryDiscovered()
				wait = dialStagger
			}
			started = !redirected && (res.relayTo == "" || res.relayTo != res.leaderName) && try(route{address: res.leader}, true)
		case <-relayDue:
		case <-time.After(wait):
			if len(next) == 0 && wait < streamOpenTimeout {
				next, wait = list, 2*wait
				if !x.foundLeader() { // the lease may end before the attempts in flight time out
					tryDiscovered()
				}
			}
		}
	}
}

// foundLeader reports whether the leader has responded, or a relay to it has yet to be tried.
func (x *leaderSearch) foundLeader() bool { return x.leaderRefused || len(x.relays) > 0 }

// record records the result of an attempt that yielded no stream.
func (x *leaderSearch) record(res dialResult, endpoints *balancer.EndpointSet) {
	delete(x.errs, res.address)
	switch {
	case res.reason == apiv1.ReasonClusterMismatch && endpoints.SkipForeign(res.address):
		x.errs[res.address] = fmt.Errorf("%s: %w", res.address, balancer.ErrOtherCluster) // not fatal, unlike a mismatch
	case res.reason == apiv1.ReasonClusterMismatch:
		x.foreignErr = fmt.Errorf("%s: %w", res.address, res.err)
	case res.err != nil:
		x.errs[res.address] = fmt.Errorf("%s: %w", res.address, res.err)
	}
	x.sawOwnCluster = x.sawOwnCluster || res.ownCluster
}

// err returns the error of a failed search.
func (x *leaderSearch) err() error {
	if x.foreignErr != nil && !x.sawOwnCluster {
		return x.foreignErr
	}
	var errs []error
	for _, address := range slices.Sorted(maps.Keys(x.errs)) {
		errs = append(errs, x.errs[address])
	}
	return errors.Join(append(errs, errNoServer)...)
}

// moveToEnd returns servers with last, if present, moved to the end. It does not modify servers.
func moveToEnd(servers []string, last string) []string {
	i := slices.Index(servers, last)
	if i < 0 {
		return servers
	}
	return append(slices.Delete(slices.Clone(servers), i, i+1), last)
}

var errNoServer = errors.New("no server accepted the member")
