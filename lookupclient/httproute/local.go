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

// isOwner reports whether p names the member at which the request has arrived. f may be nil.
func (f *forwarding) isOwner(p lookupclient.Placement) bool {
	if f == nil || f.handler == nil {
		return false
	}
	// Another incarnation at this address may belong to another Member, which only the port leads to.
	member := f.router.Member
	return p.Address == member.Address() && p.Incarnation == member.State().Incarnation
}

// needsHop reports whether the preparations for forwarding cannot be undone. The request then goes
// through the member's own port, where it starts again like any other.
func (f *forwarding) needsHop() bool {
	// A read ahead may fill the trailers at any time, so only a copy of the request can pass them on.
	if len(f.in.Trailer) > 0 {
		return true
	}
	// A process may be unable to reach its own address, as with a certificate for only its public name.
	// A response without a write deadline is then better than none.
	if f.ownHopHasFailed {
		return false
	}
	// Middleware may have changed a deadline that the forwarder has lifted, and net/http cannot read it.
	server, ok := f.in.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return false
	}
	hasLiftedReads := f.subscriber && f.in.ProtoMajor == 2 && f.in.ContentLength != 0
	return server.WriteTimeout > 0 || (server.ReadTimeout > 0 && hasLiftedReads)
}

// beginOwnHop keeps the wait for the owner from counting toward the server's WriteTimeout, even if
// middleware hides the server's writer.
func (f *forwarding) beginOwnHop() {
	f.takesOwnHop = true
	if server, ok := f.in.Context().Value(http.ServerContextKey).(*http.Server); ok && server.WriteTimeout > 0 {
		f.setWriteDeadline(time.Time{})
	}
}

// setWriteDeadline lets the proxy apply the server's WriteTimeout to each write.
func (f *forwarding) setWriteDeadline(deadline time.Time) {
	if f.takesOwnHop {
		route.SetWriteDeadline(f.in.Context(), f.w, deadline)
	} else {
		_ = http.NewResponseController(f.w).SetWriteDeadline(deadline)
	}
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
	req.ContentLength = l.receivedLength
	if l.hasRestoredForm {
		req.Body = http.NoBody // the handler has the parsed form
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
	}
}

// closeIfReading runs just before the final response begins. A read ahead that is still in flight may
// outlast the handler, so the connection cannot be reused. l may be nil.
func (l *localAttempt) closeIfReading() {
	if l == nil || l.in.ProtoMajor != 1 || l.body.replay == nil {
		return
	}
	if l.body.replay.isReadingAhead() {
		httpproxy.CloseAfterResponse(l.w)
	}
}

// plainErrorsBody gives a handler the errors of the server's own body, which a replayBuffer has wrapped.
type plainErrorsBody struct{ io.ReadCloser }

func (b plainErrorsBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	return n, cmp.Or(errors.Unwrap(err), err)
}
