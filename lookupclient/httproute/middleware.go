package httproute

import (
	"context"
	"errors"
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
	// passesAsPart is for a response that is only a part of the application's own: the application has made
	// the request itself, or has begun to respond. See acceptencoding.go.
	passesAsPart
)

var errNeedsOutermost = errors.New("middleware around the router may change a forwarded response twice: " +
	"wrap the server's handler in httproute.Outermost, and pass on the request's context")

// An owner responds with this header and value if the forwarder has asked, and no middleware of the owner
// has wrapped the writer.
const (
	headerWritten = "Berth-Written"
	writtenBare   = "bare"
)

// addedLengthMax is the longest body to which a server of net/http adds a Content-Length by itself.
const addedLengthMax = 4096

// choosePassage returns errNeedsOutermost if middleware has wrapped the writer, and the response has no way
// around that middleware.
func (fw *forwarder) choosePassage(w http.ResponseWriter, req *http.Request) (passage, error) {
	b := boundaryOf(req)
	_, ofAgent := fw.router.Transport.(*httpproxy.Transport)  // its wrappers only count bytes
	_, isRecorder := w.(interface{ Result() *http.Response }) // a test calls the handler with httptest's recorder
	isOwnRequest := req.RequestURI == ""                      // only a server sets that field
	switch {
	case !fw.peer || ofAgent:
		return passesOnce, nil
	case b.canRelay(req):
		return passesAround, nil
	case isServerWriter(w):
		return passesOnce, nil
	case b != nil || isOwnRequest || isRecorder:
		return passesAsPart, nil
	}
	return 0, errNeedsOutermost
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
	case passesAsPart:
		hideAcceptEncoding(out)
	}
}

// beginPassage chooses the writer for a final response that is no upgrade.
func (f *forwarding) beginPassage(resp *http.Response) error {
	defer delete(resp.Header, headerWritten)
	outermost := f.w
	// If the owner's port lacks the middleware, the response must pass this process's.
	isOwnerBare := resp.Header.Get(headerWritten) == writtenBare
	if f.passage == passesAround && !isOwnerBare {
		b := boundaryOf(f.in)
		f.relay = b.beginRelay(f.w, f.in)
		if f.relay == nil {
			return f.in.Context().Err() // if that is nil, the middleware has begun a response of its own
		}
		f.responseWriter, outermost = f.relay, b.server
	}
	// Middleware that compresses need not delete a length that no handler sets. This server adds it again.
	mayBeAdded := resp.ContentLength <= addedLengthMax && f.in.Method != http.MethodHead
	if f.passage != passesOnce && mayBeAdded && !isServerWriter(outermost) {
		delete(resp.Header, "Content-Length")
	}
	return nil
}
