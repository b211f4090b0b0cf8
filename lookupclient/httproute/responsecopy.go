package httproute

import (
	"bytes"
	"compress/gzip"
	"io"
	"maps"
	"net/http"
	"slices"
)

// responseCopy shows a relayed response to the forwarder's middleware, for its logs. The client gets
// nothing of it, unless a cache among the middleware stores it for a later request.
//
// That cache must not get the owner's gzip: it would serve it compressed twice, or to clients that cannot
// read it. So the copy of such a page is decoded. It is held until then, because the decoder reads.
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
	_, _ = c.w.Write(p) // the client does not depend on it
}

// stopHolding passes on what is held as it is.
func (c *responseCopy) stopHolding() {
	if !c.isHolding {
		return
	}
	c.writeHeader()
	_, _ = c.w.Write(c.held)
	c.isHolding, c.held = false, nil
	c.memory.release()
}

// complete ends the copy. final has the response's trailers.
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
