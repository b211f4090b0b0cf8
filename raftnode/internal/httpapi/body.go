package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/berth/berth/raftnode/internal/api/requestlimit"
)

const (
	// bodyCostFactor is what a byte of a body costs in the byte budget. Decoding JSON copies it.
	bodyCostFactor = 4
	// bodyChunk is the first buffer for a body of unknown length. It is small enough to bypass the
	// budget.
	bodyChunk = 4 << 10
	// discardWait is how long the server discards a body that it has rejected. Many clients read
	// the response only after they have sent the whole body.
	discardWait = 500 * time.Millisecond
)

// clientName returns the name under which a request gets its share of the byte budget. It is the
// host, because an HTTP client opens a connection for each concurrent request.
func clientName(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		host = r.RemoteAddr
	}
	return "http " + host
}

// skipBody makes the server respond without reading the rest of the body, and then close the
// connection. By default net/http reads up to 256 KiB of it first, however slowly it arrives.
func skipBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 {
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetReadDeadline(time.Now())
	}
}

// bufferBody replaces the body of r with a copy in memory, which it charges to the byte budget.
// The server's ReadTimeout bounds how long that takes.
func bufferBody(w http.ResponseWriter, r *http.Request, memory *requestlimit.Reservation) error {
	if r.ContentLength == 0 {
		return nil
	}
	body, err := readBody(r, memory)
	if err == nil {
		r.Body = io.NopCloser(bytes.NewReader(body))
		return nil
	}
	memory.Release()
	defer skipBody(w, r)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return httpError(http.StatusRequestTimeout, "the request body did not arrive within %v", BodyTimeout)
	}
	if r.Header.Get("Expect") == "" { // otherwise a read would ask the client for the body
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(discardWait))
		_, _ = io.CopyN(io.Discard, r.Body, 2*bodyBytesMax)
	}
	return err
}

// readBody reserves each buffer before it allocates it.
func readBody(r *http.Request, memory *requestlimit.Reservation) ([]byte, error) {
	size := int64(bodyChunk)
	if r.ContentLength > 0 {
		size = r.ContentLength
	}
	var body []byte
	for ; max(r.ContentLength, int64(len(body))) <= bodyBytesMax; size = min(2*size, bodyBytesMax) {
		if err := memory.GrowTo(bodyCostFactor * int(size)); err != nil {
			return nil, err
		}
		body = append(make([]byte, 0, size+1), body...) // the extra byte reveals a longer body
		for len(body) < cap(body) {
			n, err := r.Body.Read(body[len(body):cap(body)])
			body = body[:len(body)+n]
			switch {
			case err == nil || len(body) == cap(body):
			case errors.Is(err, io.EOF):
				return body, nil
			case errors.Is(err, os.ErrDeadlineExceeded):
				return nil, err
			default:
				return nil, httpError(http.StatusBadRequest, "read body: %v", err)
			}
		}
	}
	return nil, httpError(http.StatusRequestEntityTooLarge, "the request body has more than %d bytes", bodyBytesMax)
}
