package httproute

import (
	"errors"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file keeps the writes of an interrupted exchange from blocking.

// writeGrace is how long a write may block after the exchange was interrupted.
const writeGrace = 250 * time.Millisecond

// limitWrite gives the current write, or else the next, writeGrace to finish. The caller holds mu.
//
// Behind middleware that hides the server's writer, a download has no such limit, and programs rely on
// that. Only ForceCut ends it.
func (x *exchange) limitWrite() {
	if x.isSpared && !x.isStream() {
		return
	}
	deadline := time.Now().Add(writeGrace)
	if x.refusesWrites {
		deadline = time.Unix(1, 0)
	}
	if x.isStream() || x.isForced || x.refusesWrites {
		route.SetWriteDeadline(x.in.Context(), x.w, deadline)
	} else {
		err := http.NewResponseController(x.w).SetWriteDeadline(deadline)
		if x.isHidden = errors.Is(err, http.ErrNotSupported); err != nil {
			return
		}
	}
	x.writeDeadline, x.isOverdue = deadline, false
	if x.deadlineTimer == nil {
		x.deadlineTimer = time.AfterFunc(2*writeGrace, x.repeatDeadline)
	} else {
		x.deadlineTimer.Reset(2 * writeGrace)
	}
}

// repeatDeadline ends a write that has outlasted its deadline. net/http closes the connection within a
// failed write, and crypto/tls then sets a new deadline of 5s for its last alert. The member would not wait
// that long for the handler, and so would lose the save.
func (x *exchange) repeatDeadline() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.writing == 0 || x.detached {
		return
	}
	x.isOverdue = true
	route.SetWriteDeadline(x.in.Context(), x.w, x.writeDeadline)
	x.deadlineTimer.Reset(writeGrace) // the close may not have begun yet
}

// CloseStalledConn implements [route.Download].
func (x *exchange) CloseStalledConn() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.closeStalledConn()
}

// closeStalledConn ends a write that has outlasted its deadline, and reports whether it could. The caller holds mu.
//
// Over HTTP/2, a deadline only queues RST_STREAM, and the write fails once that frame is sent. A full
// socket never sends it. Closing the connection also ends its other streams, so it is a last resort, and
// spares the connections of members, which carry the requests of many users.
func (x *exchange) closeStalledConn() bool {
	isStalled := x.writing > 0 && x.isOverdue && !x.detached
	if !isStalled || !x.mayCloseConn {
		return false
	}
	x.mayCloseConn = false
	return route.CloseConn(x.in.Context())
}
