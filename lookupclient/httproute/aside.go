package httproute

import (
	"context"
	"slices"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file is for reads and writes that the router cannot end. They run aside: on another goroutine, with
// their own buffer. The handler can then abandon one and return, so that its key saves.

// chooseCallsAside decides which calls run aside. Over HTTP/2, a deadline ends no write to a full socket.
func (x *exchange) chooseCallsAside() {
	isHidden := !route.HasDeadlines(x.in.Context(), x.w)
	body, isPrefetched := x.in.Body.(*prefetchedBody)
	x.readsAside = isHidden && (!isPrefetched || body.err == nil)
	x.writesAside = isHidden || (x.mayCloseConn && !route.HasConn(x.in.Context()))
	if x.writesAside {
		x.needsProgress = true // its parts limit the buffer
		x.abandoned, x.abandon = context.WithCancel(context.Background())
	}
}

// callAside returns the result of call, or passes on its panic, unless the call is abandoned first.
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

// endCallsAside waits for abandoned calls, which must not outlast the middleware. Call it outside the activation.
func (x *exchange) endCallsAside() {
	if x.writesAside && x.abandoned.Err() != nil {
		if x.readAborted && x.in.ProtoMajor == 2 {
			_ = x.in.Body.Close() // which ends the read
		}
		x.callsAside.Wait()
	}
	x.writesAside = false
}

// write passes p to the server. The start of a response only fills the server's buffer, so it cannot block.
func (o *output) write(p []byte) (int, error) {
	o.passed += int64(len(p))
	if !o.exchange.writesAside || o.passed <= passedBytesMax {
		return o.w.Write(p)
	}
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
