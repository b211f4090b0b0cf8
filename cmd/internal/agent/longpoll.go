package agent

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/relay"
	"github.com/berth/berth/lookupclient"
)

// pollGrace is how long a GET may remain without a response after its key has begun to stop.
const pollGrace = time.Second

var errPollMoved = errors.New("the request goes to the key's next owner")

// poll is a GET for a key, which may be a long poll. A stopping key admits no requests while it waits
// for the running ones, so a long poll would lock out the key's other clients. HTTP allows a proxy
// to repeat a GET, so the agent cancels it and sends it to the next owner.
type poll struct {
	peers   *peerList
	decided atomic.Bool // the service has responded, or the agent has canceled the request
	moved   bool        // nothing was written to the client, and the request must be routed again
}

type pollKey struct{}

// pollOf returns nil unless the request can be repeated.
func pollOf(req *http.Request) *poll {
	p, _ := req.Context().Value(pollKey{}).(*poll)
	return p
}

// movePolls wraps the handler of a member's keys.
func movePolls(peers *peerList, keyed http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method != http.MethodGet || req.ContentLength != 0 {
			keyed.ServeHTTP(w, req)
			return
		}
		route := req.Header[headerRoute] // the handler removes it
		for {
			p := &poll{peers: peers}
			keyed.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), pollKey{}, p)))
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

// serve passes the request to the service through proxy, unless it holds up the stop of a.
func (p *poll) serve(proxy relay.Proxy, w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
	ctx, cancel := context.WithCancelCause(req.Context())
	defer cancel(nil)
	// The delay spares a quick request the cost of a goroutine.
	watch := time.AfterFunc(pollGrace/10, func() {
		if p.blocksStop(ctx, a) && !p.decided.Swap(true) {
			cancel(errPollMoved)
		}
	})
	defer watch.Stop()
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
	proxy.Fail = func(w http.ResponseWriter, req *http.Request, err error) {
		p.moved = errors.Is(err, errPollMoved) || errors.Is(context.Cause(ctx), errPollMoved)
		if !p.moved {
			fail(w, req, err)
		}
	}
	proxy.ServeHTTP(w, req.WithContext(ctx))
}

// blocksStop waits until a has been stopping for pollGrace, and reports whether another member could
// take the key. It returns false if ctx is done first.
func (p *poll) blocksStop(ctx context.Context, a *lookupclient.Activation) bool {
	select {
	case <-ctx.Done():
		return false
	case <-a.Stopping():
	}
	if !ctxtime.Wait(ctx, pollGrace) {
		return false
	}
	others := p.peers.others(ctx, a.Identity.Kind)
	return len(others) > 0 && !others[0].Cordoned
}
