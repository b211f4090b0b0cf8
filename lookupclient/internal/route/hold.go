package route

import (
	"context"
	"strconv"
	"time"
)

// This file decides how long an owner may hold a request while a stuck handler delays the stop. A sender
// that gave up meanwhile could not know that its request was not handled, so the owner rejects it before.

const (
	// holdMax is when a caller without a deadline would have stopped retrying.
	holdMax = 15 * time.Second
	// rejectionTime is how long a rejection may take to reach the sender.
	rejectionTime = 500 * time.Millisecond
)

// HoldTime returns how much longer a request may be held, which can be negative. ctx is the request's context.
// senderWait is its [Route.Wait], and waited is how long it has waited for a turn.
func HoldTime(ctx context.Context, senderWait, waited time.Duration) time.Duration {
	hold := holdMax - waited
	if deadline, ok := ctx.Deadline(); ok {
		hold = min(hold, time.Until(deadline)-rejectionTime)
	}
	if senderWait > 0 {
		hold = min(hold, senderWait-waited-rejectionTime)
	}
	return hold
}

// appendWait appends the time until deadline, if that would shorten the hold.
func appendWait(b []byte, deadline time.Time) []byte {
	if deadline.IsZero() {
		return b
	}
	left := time.Until(deadline)
	if left >= holdMax+rejectionTime {
		return b
	}
	return strconv.AppendInt(append(b, ";wait="...), max(left.Milliseconds(), 1), 10)
}

// parseWait returns zero for an invalid value.
func parseWait(text string) time.Duration {
	milliseconds, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0
	}
	return time.Duration(milliseconds) * time.Millisecond
}
