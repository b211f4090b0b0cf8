package httproute

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file keeps a forwarded response from being compressed twice. Middleware around the router runs on
// the forwarder and on the owner, and may not check for an earlier encoding. So the owner's middleware gets
// no Accept-Encoding, and only the forwarder's compresses.

// headerAcceptEncoding takes Accept-Encoding past the owner's middleware, to its handler. An owner of
// release 0.11.0 or earlier ignores it, and sends a plain response.
const headerAcceptEncoding = "Berth-Accept-Encoding"

// addedLengthMax is the longest body to which net/http's servers add a Content-Length, by HTTP version.
var addedLengthMax = map[int]int64{1: 2 << 10, 2: 4 << 10}

// hideAcceptEncoding changes the headers of one attempt. isOwnHop indicates that it goes to this process.
func (f *forwarding) hideAcceptEncoding(out http.Header, isOwnHop bool) {
	delete(out, headerAcceptEncoding) // a user must not get a compressed response past a cache
	accepted, accepts := out["Accept-Encoding"]
	f.hasMovedEncoding = false
	if !f.peer || !accepts {
		return
	}
	// Middleware can also decide as late as the response's first byte, but only if it has wrapped the writer.
	// Outside a Service, the other members may have other middleware, which may be the only one to compress.
	mayCompressLate := isOwnHop || route.WrapsServerWriter(f.in.Context(), f.w)
	switch own := f.w.Header(); {
	case isEncoded(own), variesByEncoding(own):
		delete(out, "Accept-Encoding") // this middleware will compress, so the handler need not
	case mayCompressLate:
		delete(out, "Accept-Encoding")
		out[headerAcceptEncoding] = accepted
		f.hasMovedEncoding = true
	}
}

// restoreAcceptEncoding undoes hideAcceptEncoding on the owner. It changes a copy, because middleware may
// read its request's headers only when the response begins.
func restoreAcceptEncoding(routed *http.Request) *http.Request {
	accepted, ok := routed.Header[headerAcceptEncoding]
	if !ok {
		return routed
	}
	restored := *routed
	restored.Header = maps.Clone(routed.Header)
	restored.Header["Accept-Encoding"] = accepted
	delete(restored.Header, headerAcceptEncoding)
	return &restored
}

// dropStaleLength removes a Content-Length that the owner's server may have added. Compression here would
// make it wrong, and middleware that has never seen one may not remove it.
func (f *forwarding) dropStaleLength(resp *http.Response) {
	if !f.peer || isEncoded(resp.Header) {
		return
	}
	// If nothing compresses such a short body, this server adds the length again.
	mayBeAdded := resp.Body != http.NoBody && resp.ContentLength <= addedLengthMax[resp.ProtoMajor]
	if isEncoded(f.w.Header()) || (f.hasMovedEncoding && mayBeAdded) {
		delete(resp.Header, "Content-Length")
	}
}

func isEncoded(header http.Header) bool { return len(header["Content-Encoding"]) > 0 }

func variesByEncoding(header http.Header) bool {
	return slices.ContainsFunc(header["Vary"], func(v string) bool { return strings.Contains(v, "Accept-Encoding") })
}
