package httproute

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// This file keeps a client's network out of the turn of a serial kind. The request's body is read
// before the turn, and the response is sent after it. A [paceMonitor] watches what does not fit.

// prefetchBytesMax is how much of a body is read before the turn. A sender can replay that much.
const prefetchBytesMax = ReplayBytesDefault

// shouldPrefetch reports whether req has a body that may be small, and is no stream. The client of
// a stream may wait for the handler before it sends more.
func shouldPrefetch(req *http.Request) bool {
	if req.ContentLength >= 0 {
		return req.ContentLength > 0 && req.ContentLength <= prefetchBytesMax
	}
	mediaType, _, _ := mime.ParseMediaType(req.Header.Get("Content-Type"))
	return mediaType == "application/json" || mediaType == typeEncodedForm || mediaType == typeMultipartForm
}

// prefetchedBody is a body whose start has been read.
type prefetchedBody struct {
	io.ReadCloser
	start bytes.Buffer
	err   error // that follows start, if the body has ended
}

func (b *prefetchedBody) Read(p []byte) (int, error) {
	if b.start.Len() == 0 && b.err == nil {
		return b.ReadCloser.Read(p)
	}
	n, _ := b.start.Read(p)
	if b.start.Len() > 0 {
		return n, nil
	}
	return n, b.err
}

// prefetch returns a copy of req whose body is in memory, as far as the limits allow. The handler
// gets any error when it reads that far.
func prefetch(req *http.Request) *http.Request {
	b := &prefetchedBody{ReadCloser: req.Body}
	var memory reservation
	for b.err == nil && b.start.Len() < prefetchBytesMax {
		b.start.Grow(bytes.MinRead)
		free := b.start.AvailableBuffer()
		var n int
		n, b.err = req.Body.Read(free[:cap(free)])
		b.start.Write(free[:n])
		if b.start.Len() > readAheadBytes && !memory.grow(n) { // a short body is always read
			break
		}
	}
	if memory.bytes > 0 {
		context.AfterFunc(req.Context(), memory.release)
	}
	copied := *req
	copied.Body = b
	return &copied
}

// prefetchRouted is like prefetch, but fails if the activation stops first. The sender would
// otherwise take this member for frozen, and could not retry.
func prefetchRouted(member *lookupclient.Member, req *http.Request, to route.Route) (*http.Request, error) {
	scope := to.Enter(req.Context())
	stopping, err := private.Of(member).Stopping(&scope, to.Identity, to.Epoch)
	if err != nil {
		return req, err
	}
	select {
	case <-stopping:
		return req, nil // Member.Do knows whether the sender may retry
	default:
	}
	done := make(chan *http.Request, 1)
	go func() { done <- prefetch(req) }()
	select {
	case copied := <-done:
		return copied, nil
	case <-stopping:
		return req, fmt.Errorf("%w: %v stopped before the body had arrived", lookupclient.ErrGone, to.Identity)
	}
}

// watchPace interrupts x if its client is too slow, early enough for the requests that wait.
func watchPace(member *lookupclient.Member, x *exchange, a *lookupclient.Activation) {
	delaysOthers := func() bool { return x.waitsForClient() && private.Of(a).HasQueue() }
	expire := func() { x.interrupt(errClientTooSlow) }
	x.response.pace.start(private.Of(member).QueueTimeout(a.Identity.Kind)/2, delaysOthers, expire)
}
