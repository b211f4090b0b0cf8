package httproute

import (
	"bytes"
	"compress/gzip"
	"io"
	"maps"
	"net/http"
	"slices"
)

// responseCopy writes a copy of a relayed response to the forwarder's middleware, so that the middleware can
// log its status and size. The copy never reaches the client, unless the middleware includes a cache, which
// may store the copy for a later request.
//
// Such a cache must not get a body that the owner has compressed with gzip. The cache would serve that body
// compressed twice, or to clients that cannot decode it. So responseCopy decodes such a body. The decoder
// reads its input instead of accepting writes, so responseCopy holds the body in memory until it is complete.
type responseCopy struct {
	w   http.ResponseWriter
	req *http.Request

	status    int
	header    http.Header
	isHolding bool
	held      []byte
	memory    reservation
}

func (c *responseCopy) begin(status int, header http.Header) {
	c.status, c.header = status, header
	mayBeStored := c.req.Method == http.MethodGet && !isEventStream(header)
	c.isHolding = mayBeStored && slices.Equal(header["Content-Encoding"], []string{"gzip"})
	if !c.isHolding {
		c.writeHeader()
	}
}

func (c *responseCopy) writeHeader() {
	// The body is passed on still encoded, so tell a cache not to store it.
	if len(c.header["Content-Encoding"]) > 0 {
		c.header.Set("Cache-Control", "no-store")
	}
	maps.Copy(c.w.Header(), c.header)
	c.w.WriteHeader(c.status)
}

func (c *responseCopy) write(p []byte) {
	if c.isHolding && len(c.held)+len(p) <= messageBytesMax && c.memory.grow(len(p)) {
		c.held = append(c.held, p...)
		return
	}
	c.stopHolding()
	_, _ = c.w.Write(p) // a failure affects only the copy
}

// stopHolding gives up on decoding, and writes the header and the held part of the body unchanged.
func (c *responseCopy) stopHolding() {
	if !c.isHolding {
		return
	}
	c.writeHeader()
	_, _ = c.w.Write(c.held)
	c.isHolding, c.held = false, nil
	c.memory.release()
}

// complete writes what remains of the copy. final is the header map that contains the response's trailers.
func (c *responseCopy) complete(final http.Header) {
	if c.isHolding {
		c.writeDecoded()
	}
	copyTrailers(c.w.Header(), final)
}

func (c *responseCopy) writeDecoded() {
	decoded, err := gzip.NewReader(bytes.NewReader(c.held))
	if err != nil { // as for status 304, which has no body
		c.stopHolding()
		return
	}
	delete(c.header, "Content-Encoding")
	delete(c.header, "Content-Length")
	c.writeHeader()
	_, _ = io.Copy(struct{ io.Writer }{c.w}, decoded)
}
