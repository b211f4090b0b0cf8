package httproute

import (
	"fmt"
	"os"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file ends the response of an interrupted exchange, so that its handler returns. The whole rest of the
// response has one deadline. With one for each write, a steady download would never end.

// writeGrace is how long a response may continue after the exchange was interrupted.
const writeGrace = 250 * time.Millisecond

var errResponseCut = fmt.Errorf("the response was cut, because its activation cannot wait for it: %w", os.ErrDeadlineExceeded)

// refuseLateWrite returns an error once the deadline has passed. That also ends a download behind
// middleware that hides the server's writer. The caller holds mu.
func (x *exchange) refuseLateWrite() error {
	isInTime := x.writeDeadline.IsZero() || time.Now().Before(x.writeDeadline)
	if isInTime && !x.isTruncated.Load() {
		return nil
	}
	x.isTruncated.Store(true)
	return errResponseCut
}

// limitWrite makes the server fail a write that blocks at the deadline, which it sets if there is
// none. The caller holds mu.
func (x *exchange) limitWrite() {
	if x.writeDeadline.IsZero() {
		x.writeDeadline = time.Now().Add(writeGrace)
	}
	route.SetWriteDeadline(x.in.Context(), x.w, x.writeDeadline)
	x.deadlineTimer.Reset(2 * writeGrace)
}

// repeatDeadline ends a call that has outlasted its deadline. It abandons one that runs aside. Others have two causes:
//
//   - net/http closes the connection within a failed write, and crypto/tls then sets a new deadline of 5s
//     for its last alert.
//   - Over HTTP/2, a deadline only queues RST_STREAM, which a full socket never sends. Closing the connection
//     also ends its other streams, so that waits for Cut, and spares the connections of members.
func (x *exchange) repeatDeadline() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.abandon != nil && x.reading+x.writing > 0 && !x.detached {
		x.isTruncated.Store(true) // first, so that the handler no longer reaches the writer
		x.abandon()
	}
	if x.writing == 0 || x.detached {
		return
	}
	route.SetWriteDeadline(x.in.Context(), x.w, x.writeDeadline)
	if x.isCut && x.mayCloseConn {
		route.CloseConn(x.in.Context())
	}
	x.deadlineTimer.Reset(writeGrace) // the close may not have begun yet
}
