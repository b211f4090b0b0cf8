package httproute

import (
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/berth/berth/internal/httpproxy"
)

// passedBytesMax is how much of a response net/http buffers, so that a write cannot block.
const passedBytesMax = 2048

// output passes the body of a response to the server. During a turn it holds back all but the
// start, so that the headers are fixed by the first write, as usual.
type output struct {
	w        http.ResponseWriter
	exchange *exchange
	pace     *paceMonitor // nil unless the request takes a turn
	// strict rejects writes past Content-Length, as an HTTP/1.1 server does. An HTTP/2 server would
	// send them, and the forwarder's client would take the truncated body for complete.
	strict bool

	length  int64  // the limit that Content-Length had set at the first write
	written int64  // by the handler
	passed  int64  // to the server
	buffer  []byte // for a write aside

	holding bool
	rest    []byte
	memory  reservation
}

func newOutput(x *exchange, takesTurn, routedOverHTTP2 bool) output {
	w := x.w
	o := output{w: w, exchange: x, holding: takesTurn}
	if takesTurn {
		o.pace = &paceMonitor{}
	}
	o.strict = routedOverHTTP2 && isServerWriter(w) // middleware may compress the body, and remove the header later
	return o
}

// isDirect reports whether writes may bypass o.
func (o *output) isDirect() bool { return o.pace == nil && !o.strict }

func (o *output) Write(p []byte) (int, error) {
	if o.isDirect() {
		return o.writeDirectly(p)
	}
	before := o.written
	if before == 0 {
		o.length = declaredLength(o.w.Header())
	}
	o.written += int64(len(p))
	if o.written > o.length {
		return o.writeExcess(p)
	}
	if !o.holding || o.written <= passedBytesMax {
		return o.pass(p)
	}
	var n int
	if before < passedBytesMax {
		var err error
		if n, err = o.write(p[:passedBytesMax-before]); err != nil {
			return n, err
		}
	}
	m, err := o.hold(p[n:])
	return n + m, err
}

// writeDirectly splits only a long write, and none that the server would reject whole.
func (o *output) writeDirectly(p []byte) (int, error) {
	if o.exchange.splitsWrite(len(p)) && int64(len(p)) <= declaredLength(o.w.Header()) {
		return o.pass(p)
	}
	return o.write(p)
}

// noLimit is a length that no body reaches.
const noLimit = math.MaxInt64

func declaredLength(header http.Header) int64 {
	if text := header.Get("Content-Length"); text != "" {
		if n, err := strconv.ParseUint(text, 10, 63); err == nil {
			return int64(n)
		}
	}
	return noLimit
}

// writeExcess neither splits p nor joins it with earlier writes, because the server rejects it whole.
func (o *output) writeExcess(p []byte) (int, error) {
	if err := o.send(); err != nil {
		return 0, err
	}
	if o.strict {
		return 0, http.ErrContentLength
	}
	n, err := o.write(p)
	o.pace.record(n)
	return n, err
}

// hold retains p, or stops holding if the limits do not allow that.
func (o *output) hold(p []byte) (int, error) {
	if len(o.rest)+len(p) <= messageBytesMax && o.memory.grow(len(p)) {
		o.rest = append(o.rest, p...)
		return len(p), nil
	}
	if err := o.send(); err != nil {
		return 0, err
	}
	if err := o.exchange.nextPart(); err != nil {
		return 0, err
	}
	return o.pass(p)
}

// pass writes p in parts, so that the client's progress shows.
func (o *output) pass(p []byte) (written int, _ error) {
	for {
		part := p[written:min(len(p), written+paceBytes)]
		if n, err := o.write(part); err != nil {
			return written + n, err
		}
		o.pace.record(len(part))
		written += len(part)
		if written == len(p) {
			return written, nil
		}
		if err := o.exchange.nextPart(); err != nil {
			return written, err
		}
	}
}

// send writes what is held, and passes on all later writes.
func (o *output) send() (err error) {
	if !o.holding {
		return nil
	}
	defer o.memory.release()
	if len(o.rest) > 0 {
		_, err = o.pass(o.rest)
	}
	o.holding, o.rest = false, nil
	return err
}

// keepUndeclaredTrailers keeps an HTTP/2 server from adding Content-Length to a short response with
// such trailers. A forwarder would pass the length on, and HTTP/1.1 then has no place for them.
func keepUndeclaredTrailers(w http.ResponseWriter) {
	for name := range w.Header() {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			_ = httpproxy.Flush(w)
			return
		}
	}
}
