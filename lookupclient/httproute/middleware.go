package httproute

import (
	"context"
	"errors"
	"net/http"

	"github.com/berth/berth/internal/httpproxy"
)

// If a router has middleware around it, a forwarded request passes that middleware twice: on the forwarder,
// and on the owner. Middleware that changes the response, such as compression, must not apply to it twice.
// This file decides how the owner's response passes the forwarder's middleware.

// passage is how the response to one forwarded request passes the forwarder's middleware.
type passage uint8

const (
	// passesOnce applies if no middleware can change the response, or if the owner runs other middleware.
	passesOnce passage = iota
	// passesAround takes the response around the forwarder's middleware. It needs Outermost: see relay.go.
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

// prepareRelay prepares a request whose response will bypass the forwarder's middleware. It keeps that
// middleware's deadline from cutting off the response, and returns the user's address for the owner.
func (f *forwarding) prepareRelay(b *boundary) (remoteAddr string) {
	if _, hasDeadline := f.in.Context().Deadline(); hasDeadline {
		cancelRequest := f.cancel
		var cancelHop context.CancelFunc
		f.hopContext, cancelHop = b.hopContext(f.in.Context())
		f.cancel = func() { cancelRequest(); cancelHop() }
	}
	// This is the address from before the middleware, because the owner's middleware will change it again.
	return b.remoteAddr
}

// setAcceptEncoding sets Accept-Encoding in the request to the owner, so that only one process compresses the
// response. That is the owner if the response bypasses the forwarder's middleware, and otherwise the forwarder.
func (f *forwarding) setAcceptEncoding(out http.Header) {
	switch f.passage {
	case passesAround:
		if arrived := boundaryOf(f.in).acceptEncoding; arrived != nil {
			out["Accept-Encoding"] = arrived // the forwarder's middleware may have removed the header
		}
	case passesAsPart:
		hideAcceptEncoding(out)
	}
}

// beginPassage chooses the writer for the owner's final response, which must not be a protocol upgrade.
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
	// The owner's server adds a Content-Length to a short response by itself. Middleware that compresses may not
	// expect that header, and would leave a wrong length. So remove it: this process's server adds it again.
	mayBeAdded := resp.ContentLength <= addedLengthMax && f.in.Method != http.MethodHead
	if f.passage != passesOnce && mayBeAdded && !isServerWriter(outermost) {
		delete(resp.Header, "Content-Length")
	}
	return nil
}
