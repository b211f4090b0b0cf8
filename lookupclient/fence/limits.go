package fence

import (
	"context"
	"fmt"
	"time"
)

const (
	// silenceTimeout is how long a client's machine may accept no data, unless the deadline is later.
	silenceTimeout = 10 * time.Second
	// idleTimeoutMax is about the largest timeout that PostgreSQL accepts.
	idleTimeoutMax = 24 * 24 * time.Hour
)

// limitsFormat makes PostgreSQL abort this transaction if it is idle for too long, or if its client's
// machine does not respond. It changes only settings that exist and have their default.
// SQLite does not nest comments, so it reads only SELECT 1. Keep it in one line.
const limitsFormat = `SELECT 1 /* /* PostgreSQL only */ -- */ , set_config(name, value, true) FROM (VALUES ` +
	`('idle_in_transaction_session_timeout', '0', '%ds'), ('tcp_user_timeout', '0', '%d'), ` +
	`('tcp_keepalives_idle', '7200', '4'), ('tcp_keepalives_interval', '75', '2'), ('tcp_keepalives_count', '9', '3')` +
	`) AS limits (name, initial, value) WHERE current_setting(name, true) = initial`

// limitsSQL returns the statement that bounds a transaction's locks. It may be idle until the deadline
// of ctx, after which it could not commit anyway. Without one, its function may take any time.
func limitsSQL(ctx context.Context) string {
	var idleTimeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		idleTimeout = (min(max(time.Until(deadline), 0), idleTimeoutMax) + time.Second).Truncate(time.Second)
	}
	return fmt.Sprintf(limitsFormat, int64(idleTimeout/time.Second), max(idleTimeout, silenceTimeout).Milliseconds())
}
