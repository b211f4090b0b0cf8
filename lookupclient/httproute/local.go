package httproute

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// This file serves a request in place of forwarding it, if its own member turns out to be the owner.
// That is one attempt in the loop of Router.do, so it has the same retries, timeouts and shedding.

// errServedLocally ends the proxy of a request whose handler has run in this process.
var errServedLocally = errors.New("the request was served by this member")

// localAttempt is one try of a request on the member at which it has arrived.
type localAttempt struct {
	*forwarding
	body   *bodySource
	waiter *route.Waiter // may be nil
}

// ownsLocally reports whether the request can reach p without the network. f may be nil.
func (f *forwarding) ownsLocally(p lookupclient.Placement) bool {
	// A read ahead may fill the trailers at any time, so only a copy of the request can pass them on.
	if f == nil || f.handler == nil || len(f.in.Trailer) > 0 {
		return false
	}
	// Another incarnation at this address may belong to another Member, which only the port leads to.
	member := f.router.Member
	return p.Address == member.Address() && p.Incarnation == member.State().Incarnation
}

// serve runs the handler. Exactly one of the results is not nil, and retry wraps ErrGone. deadline is
// when the request stops waiting for an owner, and may be zero.
func (l *localAttempt) serve(p lookupclient.Placement, deadline time.Time) (retry, final error) {
	req := *l.in
	if err := l.body.attach(&req); err != nil {
		return nil, route.NotHandled(err)
	}
	if l.body.replay != nil {
		req.Body, req.GetBody = plainErrorsBody{req.Body}, nil
	}

	to := route.Route{Identity: p.Identity, Epoch: p.Epoch}
	if !deadline.IsZero() {
		to.Wait = max(time.Until(deadline), time.Millisecond) // zero would mean no limit
	}
	switch err := l.handler.serve(l.w, &req, to, l); {
	case err == nil:
		return nil, errServedLocally
	case errors.Is(err, lookupclient.ErrGone):
		return err, nil
	default:
		return nil, route.NotHandled(err)
	}
}

// begin undoes the preparations for forwarding, just before the handler starts.
func (l *localAttempt) begin() {
	l.isServedLocally = true
	l.endStream()
	if replay := l.body.replay; replay != nil {
		replay.stopRetaining()
		if l.in.ProtoMajor == 1 && replay.isReading() {
			httpproxy.CloseAfterResponse(l.w) // the read ahead may outlast the handler
		}
	}
	// The wait for the owner does not count toward the server's WriteTimeout.
	ctx := l.in.Context()
	if server, ok := ctx.Value(http.ServerContextKey).(*http.Server); ok && server.WriteTimeout > 0 {
		route.SetWriteDeadline(ctx, l.w, time.Now().Add(server.WriteTimeout))
	}
}

// plainErrorsBody gives a handler the errors of the server's own body, which a replayBuffer has wrapped.
type plainErrorsBody struct{ io.ReadCloser }

func (b plainErrorsBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	return n, cmp.Or(errors.Unwrap(err), err)
}
