package httproute

import (
	"context"
	"slices"

	"github.com/berth/berth/lookupclient/internal/route"
)

// When an activation stops, the router normally interrupts a handler's blocked read or write with a deadline.
// This file handles the calls that no deadline can interrupt. Such a call runs "aside": on another goroutine,
// with its own buffer. The handler can then abandon the call and return, so that the activation can save its
// state and stop.

// chooseCallsAside decides whether the exchange's reads and writes run aside. Both do if middleware hides the
// server's writer, which has the deadlines, except for reads of a body that is already in memory. Writes over
// HTTP/2 also do unless the router can close the connection, because a deadline does not interrupt an HTTP/2
// write to a full socket.
func (x *exchange) chooseCallsAside() {
	isHidden := !route.HasDeadlines(x.in.Context(), x.w)
	body, isPrefetched := x.in.Body.(*prefetchedBody)
	x.readsAside = isHidden && (!isPrefetched || body.err == nil)
	x.writesAside = isHidden || (x.mayCloseConn && !route.HasConn(x.in.Context()))
	if x.writesAside {
		// This splits a large write into parts, which limits the size of the copy in the buffer.
		x.needsProgress = true
		x.abandoned, x.abandon = context.WithCancel(context.Background())
	}
}

// callAside runs call on another goroutine, and returns its result or repeats its panic. If the exchange
// abandons its calls first, callAside returns errResponseCut, and call keeps running.
func (x *exchange) callAside(call func() (int, error)) (int, error) {
	var n int
	var err error
	ended := make(chan any, 1)
	x.callsAside.Go(func() {
		defer func() { ended <- recover() }()
		n, err = call()
	})
	select {
	case panicked := <-ended:
		if panicked != nil {
			panic(panicked)
		}
		return n, err
	case <-x.abandoned.Done():
		return 0, errResponseCut
	}
}

// endCallsAside waits for the abandoned calls. They still use the middleware's writer or body, so they must
// return before the middleware does. Call it after the handler has left the activation, which must not wait.
func (x *exchange) endCallsAside() {
	if x.writesAside && x.abandoned.Err() != nil {
		if x.readAborted && x.in.ProtoMajor == 2 {
			_ = x.in.Body.Close() // over HTTP/2, this interrupts the blocked read
		}
		x.callsAside.Wait()
	}
	x.writesAside = false
}

// write passes p to the server's writer. The first bytes of a response only fill the server's buffer and
// cannot block, so they never run aside.
func (o *output) write(p []byte) (int, error) {
	o.passed += int64(len(p))
	if !o.exchange.writesAside || o.passed <= passedBytesMax {
		return o.w.Write(p)
	}
	// An abandoned write continues after the handler has got p back, so it needs a copy.
	o.buffer = append(o.buffer[:0], p...)
	return o.exchange.callAside(func() (int, error) { return o.w.Write(o.buffer) })
}

func (b *requestBody) read(p []byte) (int, error) {
	if !b.exchange.readsAside {
		return b.ReadCloser.Read(p)
	}
	size := min(len(p), paceBytes)
	b.buffer = slices.Grow(b.buffer[:0], size)[:size]
	n, err := b.exchange.callAside(func() (int, error) { return b.ReadCloser.Read(b.buffer) })
	return copy(p, b.buffer[:n]), err
}
