// Package leaderdial connects a member to the leader. It searches the servers, follows redirects,
// falls back to a relay through a follower, and watches for the leader's successor. It knows nothing
// of leases or activations: the member supplies the first message, and reads the later ones.
package leaderdial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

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
	Endpoints *balancer.EndpointSet
	Now       func() time.Duration // the member's clock
	Tasks     *sync.WaitGroup      // runs all goroutines, except those of a Stream

	// Connect returns a new connection to one server.
	Connect func(address string) (*grpc.ClientConn, *balancer.ConnTracker, error)
	// WithClusterID adds the expected cluster to a call, and CheckClusterID checks the response.
	WithClusterID  func(context.Context) context.Context
	CheckClusterID func(grpc.ClientStream) (own bool, err error)
	// AwaitSuccessor waits until the server at cc reports a term after term. It returns nil on failure.
	AwaitSuccessor func(ctx context.Context, cc grpc.ClientConnInterface, leader string, term uint64) *apiv1.WatchLeaderResponse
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
	reached       bool                    // a server responded that is not known to be in another cluster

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
// It tries the servers in order, moving on when one has responded or after dialStagger, and follows
// redirects. While any attempt is still in flight, it retries the other servers at doubling
// intervals, because an election may have finished. Discovered servers are tried only if no
// configured server has responded or knows a leader. The server at prevAddress comes last in its
// group, because it may have become unresponsive. If successor is not empty, it is tried first,
// like a redirect.
//
// If the direct attempts have failed or are overdue, it asks a follower to relay the stream.
//
// The error is a cluster mismatch only if another cluster responded and the member's own did not.
// One wrong address must not stop a member whose cluster is available.
func (d *Dialer) Dial(member context.Context, first *apiv1.FromMember, prevAddress, successor string) (*Stream, error) {
	ctx, cancel := context.WithCancel(member)
	x := leaderSearch{results: make(chan dialResult), pending: map[route]searchAttempt{}, errs: map[string]error{}, relayFailedAt: map[route]time.Time{}, named: map[string]bool{}}
	defer func() {
		cancel()
		d.Tasks.Go(x.closeRest)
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
	d.Endpoints.AwaitNames(ctx)
	list, others := moveToEnd(d.Endpoints.Configured(), prevAddress), moveToEnd(d.Endpoints.Discovered(), prevAddress)
	tryDiscovered := func() {
		for _, address := range others {
			try(route{address: address}, false)
		}
	}
	next, wait, started, begin := list, dialStagger, try(route{address: successor}, true), time.Now()
	for {
		if len(next) == 0 && !x.reached {
			list, next, others = slices.Concat(list, others), others, nil
		}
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
			x.record(res, d.Endpoints)
			if res.relayTo != "" {
				if time.Since(begin) >= streamOpenTimeout {
					continue // servers that disagree about the leader must not prolong the search
				}
				wait = dialStagger // an attempt that hangs must not delay the news of an election
			}
			x.considerRelay(res)
			endsRound := len(next) == 0 && slices.Contains(list, res.address)
			noLeader := res.leaderName == "" && res.leader == "" && len(x.relays) == 0
			canWiden := len(others) > 0 && x.reached && !x.leaderRefused
			if endsRound && noLeader && canWiden && time.Since(begin) < streamOpenTimeout {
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
				if !x.reached { // the lease may end before the attempts in flight time out
					tryDiscovered()
				}
			}
		}
	}
}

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
	x.reached = x.reached || res.err == nil || res.reason != apiv1.ReasonUnreachable && res.reason != apiv1.ReasonClusterMismatch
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

// closeRest waits for the attempts that are still in flight, and closes their streams.
func (x *leaderSearch) closeRest() {
	for range x.pending {
		if res := <-x.results; res.stream != nil {
			res.stream.Close()
		}
	}
}

// moveToEnd returns servers with last, if present, moved to the end. It does not modify servers.
func moveToEnd(servers []string, last string) []string {
	i := slices.Index(servers, last)
	if i < 0 {
		return servers
	}
	return append(slices.Delete(slices.Clone(servers), i, i+1), last)
}

// dialResult is the result of an attempt on one server: a stream, a redirect to the leader, or an
// error. ownCluster indicates that the server belongs to the member's cluster.
type dialResult struct {
	route
	stream     *Stream
	leader     string // the address in a redirect
	leaderName string
	ownCluster bool
	err        error
	reason     apiv1.Reason // of err
}

// dialOne opens a stream to one server, and exchanges the first message. The search context limits
// only this exchange, not the returned stream.
func (d *Dialer) dialOne(member, search context.Context, r route, turns *semaphore.Weighted, first *apiv1.FromMember) (res dialResult) {
	res.route = r
	conn, conns, err := d.Connect(r.address)
	if err != nil {
		res.err = err
		return res
	}
	ctx, cancel := context.WithCancel(member)
	if r.relayTo != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, apiv1.RelayHeader, r.relayTo)
	}
	search, cancelSearch := context.WithTimeout(search, streamOpenTimeout)
	defer cancelSearch()
	defer context.AfterFunc(search, cancel)()
	s := &Stream{conn: conn, conns: conns, cancel: cancel, Inbox: make(chan *apiv1.ToMember), Down: make(chan error, 1), signal: make(chan struct{}, 1), lastSent: map[string]time.Duration{}}
	if s.rpc, err = apiv1.NewMembersClient(conn).Session(d.WithClusterID(ctx)); err == nil {
		release := takeTurn(search, turns, r)
		defer func() {
			if res.stream == nil { // after a success, the other attempts wait until they are canceled
				release()
			}
		}()
		err = status.FromContextError(search.Err()).Err()
	}
	if err == nil {
		s.RequestedAt = d.Now()
		if err = s.rpc.Send(first); err == nil || err == io.EOF { // Recv returns the reason for EOF
			s.FirstResponse, err = s.rpc.Recv()
		}
		if err == nil {
			res.ownCluster, err = d.CheckClusterID(s.rpc)
		}
	}
	if err != nil {
		s.Close()
		res.reason, res.err = d.Classify(err)
		return res
	}
	if to := s.FirstResponse.GetRedirect(); to != nil {
		s.Close()
		res.leader, res.leaderName = to.Address, to.Server
		return res
	}
	s.Server, s.Address, s.Relayed = r.address, r.address, r.relayTo != ""
	if w := s.FirstResponse.GetWelcome(); w != nil {
		s.Server = w.Server
	}
	s.tasks.Go(func() { s.receive(ctx) })
	s.tasks.Go(func() { s.transmit(ctx) })
	res.stream = s
	return res
}

var errNoServer = errors.New("no server accepted the member")
