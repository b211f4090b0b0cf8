package fence

import (
	"context"
	"fmt"
	"time"
)

const (
	// claimIdleTimeout is how long a claim without a deadline may leave its transaction idle.
	claimIdleTimeout = 10 * time.Second
	// noIdleTimeout is for a write without a deadline, whose function may take any time.
	noIdleTimeout = 0
	// idleTimeoutMax is about the largest timeout that PostgreSQL accepts.
	idleTimeoutMax = 24 * 24 * time.Hour
)

// limitsFormat makes PostgreSQL abort this transaction if it is idle for too long, or if its client's
// machine does not respond for 10s. It changes only settings that exist and have their default.
// SQLite does not nest comments, so it reads only SELECT 1. Keep it in one line.
const limitsFormat = `SELECT 1 /* /* PostgreSQL only */ -- */ , set_config(name, value, true) FROM (VALUES ` +
	`('idle_in_transaction_session_timeout', '0', '%ds'), ('tcp_user_timeout', '0', '10000'), ` +
	`('tcp_keepalives_idle', '7200', '4'), ('tcp_keepalives_interval', '75', '2'), ('tcp_keepalives_count', '9', '3')` +
	`) AS limits (name, initial, value) WHERE current_setting(name, true) = initial`

// limitsSQL returns the statement that bounds a transaction's locks. The deadline of ctx replaces
// idleTimeout: the transaction could not commit after that anyway.
func limitsSQL(ctx context.Context, idleTimeout time.Duration) string {
	if deadline, ok := ctx.Deadline(); ok {
		idleTimeout = min(max(time.Until(deadline), 0), idleTimeoutMax) + time.Second // rounds up
	}
	return fmt.Sprintf(limitsFormat, int64(idleTimeout/time.Second))
}
