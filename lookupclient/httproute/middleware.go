package httproute

import (
	"context"
	"net/http"

	"github.com/berth/berth/internal/httpproxy"
)

// This file decides how an owner's response passes the middleware of a forwarder.

// passage is that decision for one request.
type passage uint8

const (
	// passesOnce applies if no middleware can change the response, or if the owner runs other middleware.
	passesOnce passage = iota
	// passesAround needs Outermost: see relay.go.
	passesAround
	// passesAsPart is for a request that the application has made itself, as a part of its own response.
	passesAsPart
	// passesTwice is what remains: see twice.go.
	passesTwice
)

// writtenBare is the value of headerWritten if no middleware of the owner has wrapped the writer.
const writtenBare = "bare"

// addedLengthMax is the longest body to which a server of net/http adds a Content-Length by itself.
const addedLengthMax = 4096

func (fw *forwarder) choosePassage(w http.ResponseWriter, req *http.Request) passage {
	b := boundaryOf(req)
	_, ofAgent := fw.router.Transport.(*httpproxy.Transport) // its wrappers only count bytes
	switch {
	case !fw.peer || ofAgent:
		return passesOnce
	case b.canRelay(req):
		return passesAround
	case isServerWriter(w):
		return passesOnce
	case req.RequestURI == "" || (b != nil && req.RequestURI != b.uri):
		return passesAsPart
	}
	return passesTwice
}

// prepareRelay applies what the boundary knows of the request, and returns the user's address.
func (f *forwarding) prepareRelay(b *boundary) (remoteAddr string) {
	if _, hasDeadline := f.in.Context().Deadline(); hasDeadline {
		cancelRequest := f.cancel
		var cancelHop context.CancelFunc
		f.hopContext, cancelHop = b.hopContext(f.in.Context())
		f.cancel = func() { cancelRequest(); cancelHop() }
	}
	return b.remoteAddr // the owner's middleware makes the same changes to it
}

// setAcceptEncoding lets the middleware compress whose result the client gets.
func (f *forwarding) setAcceptEncoding(out http.Header) {
	switch f.passage {
	case passesAround:
		if arrived := boundaryOf(f.in).acceptEncoding; arrived != nil {
			out["Accept-Encoding"] = arrived // some middleware removes it
		}
	case passesAsPart, passesTwice:
		hideAcceptEncoding(out)
	}
}

// beginPassage chooses the writer for a final response that is no upgrade.
func (f *forwarding) beginPassage(resp *http.Response) error {
	defer delete(resp.Header, headerWritten)
	outermost := f.w
	switch f.passage {
	case passesAround:
		if resp.Header.Get(headerWritten) == writtenBare {
			break // the owner's port lacks the middleware, so the response must pass this one
		}
		b := boundaryOf(f.in)
		f.relay = b.beginRelay(f.w, f.in)
		if f.relay == nil {
			return f.in.Context().Err() // if that is nil, the middleware has begun a response of its own
		}
		f.responseWriter, outermost = f.relay, b.server
	case passesTwice:
		if err := checkUnchanged(f.in, resp, f.isMarked); err != nil {
			return err
		}
		if len(resp.Header["Set-Cookie"]) > 0 {
			f.responseWriter = &cookieGuard{ResponseWriter: f.w, req: f.in}
		}
	}
	// Middleware that compresses need not delete a length that no handler sets. This server adds it again.
	mayBeAdded := resp.ContentLength <= addedLengthMax && f.in.Method != http.MethodHead
	if f.passage != passesOnce && mayBeAdded && !isServerWriter(outermost) {
		delete(resp.Header, "Content-Length")
	}
	return nil
}
