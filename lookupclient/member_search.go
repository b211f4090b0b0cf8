package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"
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

// leaderSearch is the state of one search for the leader.
type leaderSearch struct {
	results       chan dialResult
	pending       map[route]searchAttempt // attempts in flight
	errs          map[string]error        // by address
	foreignErr    error                   // set if a server of another cluster responded
	sawOwnCluster bool                    // a server of the member's own cluster responded
	reached       bool                    // a server responded that is not known to be in another cluster

	relays        []route // through the followers that have redirected the member; not tried yet
	relayFailedAt map[route]time.Time
	named         map[string]bool // the addresses in redirects
	leaderRefused bool            // the leader responded with an error, or is not ready
}

// searchAttempt is an attempt in flight.
type searchAttempt struct {
	started    time.Time
	redirected bool // it follows a redirect
}

// dial searches for the leader, and returns the first stream that a server accepts.
//
// It tries the servers in order, moving on when one has responded or after dialStagger, and follows
// redirects. While any attempt is still in flight, it retries the other servers at doubling
// intervals, because an election may have finished. Discovered servers are tried only if no
// configured server has responded. The server at prevAddress comes last in its group, because it
// may have become unresponsive. If successor is not empty, it is tried first, like a redirect.
//
// If every direct attempt has failed or is overdue, it asks a follower to relay the stream.
//
// The error is ErrClusterMismatch only if another cluster responded and the member's own did not.
// One wrong address must not stop a member whose cluster is available.
func (m *Member) dial(first *apiv1.FromMember, prevAddress, successor string) (*memberStream, error) {
	ctx, cancel := context.WithCancel(m.ctx)
	x := leaderSearch{results: make(chan dialResult), pending: map[route]searchAttempt{}, errs: map[string]error{}, relayFailedAt: map[route]time.Time{}, named: map[string]bool{}}
	defer func() {
		cancel()
		m.tasks.Go(x.closeRest)
	}()
	turns := semaphore.NewWeighted(turnWeight)
	try := func(r route, redirected bool) bool {
		if _, inFlight := x.pending[r]; inFlight || r.address == "" || m.ctx.Err() != nil || m.stopSearch.Load() {
			return false
		}
		x.pending[r] = searchAttempt{time.Now(), redirected}
		m.tasks.Go(func() { x.results <- m.dialOne(ctx, r, turns, first) })
		return true
	}
	endpoints := m.client.conn.endpoints
	endpoints.AwaitNames(ctx)
	list, others := moveToEnd(endpoints.Configured(), prevAddress), moveToEnd(endpoints.Discovered(), prevAddress)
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
		if delay, ok := x.nextRelay(); ok && len(next) == 0 {
			if delay == 0 {
				try(x.relays[0], false)
				x.relays = x.relays[1:]
				continue
			}
			relayDue = time.After(delay)
		}
		if len(x.pending) == 0 {
			return nil, x.err()
		}
		select {
		case d := <-x.results:
			redirected := x.pending[d.route].redirected
			delete(x.pending, d.route)
			if d.stream != nil {
				return d.stream, nil
			}
			if errors.Is(d.err, ErrInvalid) || errors.Is(d.err, ErrMemberBlocked) || errors.Is(d.err, ErrLimit) || m.mayNotJoin(d.err) || isForeign(d.err) {
				return nil, d.err // every server would respond the same way
			}
			x.record(d, endpoints)
			if d.relayTo != "" {
				if time.Since(begin) >= streamOpenTimeout {
					continue // servers that disagree about the leader must not prolong the search
				}
				wait = dialStagger // an attempt that hangs must not delay the news of an election
			}
			x.considerRelay(d)
			started = !redirected && (d.relayTo == "" || d.relayTo != d.leaderName) && try(route{address: d.leader}, true)
		case <-relayDue:
		case <-time.After(wait):
			if len(next) == 0 && wait < streamOpenTimeout {
				next, wait = list, 2*wait
			}
		}
	}
}

// record records the result of an attempt that yielded no stream.
func (x *leaderSearch) record(d dialResult, endpoints *balancer.EndpointSet) {
	delete(x.errs, d.address)
	switch {
	case errors.Is(d.err, ErrClusterMismatch) && endpoints.SkipForeign(d.address):
		x.errs[d.address] = fmt.Errorf("%s: %w", d.address, errOtherCluster) // not fatal, unlike ErrClusterMismatch
	case errors.Is(d.err, ErrClusterMismatch):
		x.foreignErr = fmt.Errorf("%s: %w", d.address, d.err)
	case d.err != nil:
		x.errs[d.address] = fmt.Errorf("%s: %w", d.address, d.err)
	}
	x.sawOwnCluster = x.sawOwnCluster || d.ownCluster
	x.reached = x.reached || d.err == nil || !isUnreachable(d.err) && !errors.Is(d.err, ErrClusterMismatch)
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
		if d := <-x.results; d.stream != nil {
			d.stream.close()
		}
	}
}

// isUnreachable reports whether err indicates that a server did not respond.
func isUnreachable(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Reason == apiv1.ReasonUnreachable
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
	stream     *memberStream
	leader     string // the address in a redirect
	leaderName string
	ownCluster bool
	err        error
}

// dialOne opens a stream to one server, and exchanges the first message. The search context limits
// only this exchange, not the returned stream.
func (m *Member) dialOne(search context.Context, r route, turns *semaphore.Weighted, first *apiv1.FromMember) (d dialResult) {
	d.route = r
	conn, conns, err := m.client.conn.connectTo(r.address)
	if err != nil {
		d.err = err
		return d
	}
	ctx, cancel := context.WithCancel(m.ctx)
	if r.relayTo != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, apiv1.RelayHeader, r.relayTo)
	}
	search, cancelSearch := context.WithTimeout(search, streamOpenTimeout)
	defer cancelSearch()
	defer context.AfterFunc(search, cancel)()
	s := &memberStream{conn: conn, conns: conns, cancel: cancel, inbox: make(chan *apiv1.ToMember), down: make(chan error, 1), signal: make(chan struct{}, 1), lastSent: map[string]time.Duration{}}
	if s.rpc, err = apiv1.NewMembersClient(conn).Session(m.client.conn.withClusterID(ctx)); err == nil {
		release := takeTurn(search, turns, r)
		defer func() {
			if d.stream == nil { // after a success, the other attempts wait until they are canceled
				release()
			}
		}()
		err = status.FromContextError(search.Err()).Err()
	}
	if err == nil {
		s.requestedAt = m.config.Now()
		if err = s.rpc.Send(first); err == nil || err.Error() == "EOF" {
			s.firstResponse, err = s.rpc.Recv()
		}
		if err == nil {
			d.ownCluster, err = m.client.conn.checkStreamClusterID(s.rpc)
		}
	}
	if err != nil {
		s.close()
		d.err = toError(err, false)
		return d
	}
	if to := s.firstResponse.GetRedirect(); to != nil {
		s.close()
		d.leader, d.leaderName = to.Address, to.Server
		return d
	}
	s.server, s.address, s.relayed = r.address, r.address, r.relayTo != ""
	if w := s.firstResponse.GetWelcome(); w != nil {
		s.server = w.Server
	}
	s.tasks.Go(func() { s.receive(ctx) })
	s.tasks.Go(func() { s.transmit(ctx) })
	d.stream = s
	return d
}

var errNoServer = errors.New("no server accepted the member")
