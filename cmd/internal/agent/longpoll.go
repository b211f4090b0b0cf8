package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// pollWatchDelay spares a quick request the cost of a goroutine.
const pollWatchDelay = 100 * time.Millisecond

// EndGetAfterDefault is the usual value of [Config.EndGetAfter].
const EndGetAfterDefault = 1500 * time.Millisecond

var errPollMoved = fmt.Errorf("a GET kept other requests from the key's next owner: %w", os.ErrDeadlineExceeded)

// pollMover gets long polls out of the way of a stop. A stopping key admits no requests while it waits
// for the running ones, so a long poll locks out the key's other clients. If that happens, the agent
// cancels the poll. Only with --repeat-get-after does it send the poll to the next owner.
type pollMover struct {
	grace      time.Duration // zero turns it off
	repeats    bool
	peers      *peerList
	unanswered sync.Map // the set of each *poll that is in the service

	mu       sync.Mutex
	blocked  map[placement.Identity]*blockedKey
	watching atomic.Int64 // calls of watch that have not ended; at zero, a request needs no lock
	// heldKeyRequests counts the requests for keys of a [keyHold], which wait for the polls of all keys.
	heldKeyRequests atomic.Int64
}

// blockedKey is a key that admits no requests, and whose release may be waiting for a poll.
type blockedKey struct {
	watchers  int
	held      bool
	requested atomic.Bool
}

// watch records the requests for a blocked key, until end is called.
func (m *pollMover) watch(id placement.Identity, held bool) (key *blockedKey, end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key = cmp.Or(m.blocked[id], &blockedKey{})
	key.watchers++
	key.held = key.held || held
	m.blocked[id] = key
	m.watching.Add(1)
	return key, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.watching.Add(-1)
		key.watchers--
		if key.watchers == 0 {
			delete(m.blocked, id)
		}
	}
}

func (m *pollMover) recordRequest(id placement.Identity) {
	if m.watching.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if key := m.blocked[id]; key != nil {
		key.requested.Store(true)
		if key.held {
			m.heldKeyRequests.Add(1)
		}
	}
}

// currentPolls returns a function that reports whether the GETs that a stop could fail now have
// responses. A slow GET looks like a long poll, so a shutdown serves its keys until then.
func (m *pollMover) currentPolls() (answered func() bool) {
	var polls []*poll
	for p := range m.unanswered.Range {
		polls = append(polls, p.(*poll))
	}
	return func() bool {
		for ; len(polls) > 0; polls = polls[1:] {
			if _, ok := m.unanswered.Load(polls[0]); ok && !polls[0].decided.Load() {
				return false
			}
		}
		return true
	}
}

// poll is a GET for a key, which may be a long poll.
type poll struct {
	mover   *pollMover
	decided atomic.Bool // the service has responded, or the agent has canceled the request
	moved   bool        // nothing was written to the client, and the request must be routed again
}

// pollOf returns nil unless the request may be a long poll.
func pollOf(req *http.Request) *poll {
	if x := accessOf(req); x != nil {
		return x.poll
	}
	return nil
}

// wrap wraps the handler of a member's keys.
func (m *pollMover) wrap(keyed http.Handler) http.Handler {
	if m.grace == 0 {
		return keyed
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		m.recordRequest(identityOf(req))
		if req.Method != http.MethodGet || req.ContentLength != 0 {
			keyed.ServeHTTP(w, req)
			return
		}
		route := req.Header[headerRoute] // the handler removes it
		for {
			p := &poll{mover: m}
			accessOf(req).poll = p
			keyed.ServeHTTP(w, req)
			if !p.moved {
				return
			}
			// The key is stopping, so the handler now forwards the request, or returns it to its sender.
			delete(w.Header(), "Berth-Accepted")
			req.Header = req.Header.Clone()
			if route != nil {
				req.Header[headerRoute] = route
			}
		}
	})
}

// serve passes the request to the service through proxy, unless it holds up its key's stop.
func (p *poll) serve(proxy httpproxy.Proxy, r *runningRequest) {
	ctx := r.req.Context()
	watch := time.AfterFunc(pollWatchDelay, func() {
		if p.awaitLockout(ctx, r.activation) && !p.decided.Swap(true) {
			r.cancel(errPollMoved)
		}
	})
	defer watch.Stop()
	if !p.mover.repeats {
		p.mover.unanswered.Store(p, nil)
		defer p.mover.unanswered.Delete(p)
	}
	inspect, fail := proxy.Inspect, proxy.Fail
	proxy.Inspect = func(resp *http.Response) error {
		watch.Stop()
		if p.decided.Swap(true) {
			return errPollMoved
		}
		if inspect == nil {
			return nil
		}
		return inspect(resp)
	}
	proxy.Fail = func(w http.ResponseWriter, _ *http.Request, err error) {
		if errors.Is(context.Cause(ctx), errPollMoved) {
			err = errPollMoved
		}
		p.moved = p.mover.repeats && errors.Is(err, errPollMoved)
		if !p.moved {
			fail(w, r.req, err)
		}
	}
	proxy.ServeHTTP(r.w, r.req)
}

// awaitLockout returns true once a has been stopping for the grace period, another request is waiting
// for that stop, and another member could take the key. It returns false if the poll ends first.
func (p *poll) awaitLockout(ctx context.Context, a *lookupclient.Activation) bool {
	select {
	case <-ctx.Done():
		return false
	case <-a.Stopping():
	}
	m := p.mover
	key, end := m.watch(a.Identity, false)
	defer end()
	before := m.heldKeyRequests.Load()
	for delay := m.grace; ctxtime.Wait(ctx, delay) && !p.decided.Load(); delay = pollWatchDelay {
		locksOut := key.requested.Load() || m.heldKeyRequests.Load() > before
		if locksOut && m.hasNextOwner(ctx, a.Identity.Kind) {
			return true
		}
	}
	return false
}

func (m *pollMover) hasNextOwner(ctx context.Context, kind string) bool {
	others := m.peers.others(ctx, kind)
	return len(others) > 0 && !others[0].Cordoned
}
