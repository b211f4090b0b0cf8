// Package sweep gives the stored jobs, messages and deadlines of a kind their alarms back.
//
// That work is in the application's table, but the alarm that wakes its key is in berth. A restore of either can
// therefore leave work that nothing wakes. A sweep reads the table in pages, and has each key with such work
// activated, because only a key's owner may set its alarm.
//
// This package has the pace of a sweep, and decides which member sweeps, and which keys it wakes. It knows no SQL
// and no member.
package sweep

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// CallTimeout limits each call of a sweep to the table or the cluster.
const CallTimeout = 30 * time.Second

// Page is what a sweep has found in some adjacent rows of a kind.
type Page struct {
	Needs []Need // of the rows that may have a job, a message or a deadline, or that cannot be read
	Rows  int    // that are not empty
	Next  string // the last key of the page, or "" if no page follows
	// Wake has one of the keys activated, and returns nil once that key has its alarm.
	Wake func(ctx context.Context, key string) error

	// isUrgent indicates that each key certainly lacks its alarm. To wake those keys is then no more work than their alarms
	// would have caused, so it earns no rest.
	isUrgent bool
}

// Result is the outcome of [WakePage].
type Result struct {
	Next string // as in [Page]
	Rows int
	Outcome
}

// WakePage wakes each key of the page that scan returns. A key that fails does not keep the others from their
// calls.
//
// WakePage then rests for as long as it has worked. So a series of calls leaves the database and the members alone
// for half of the time, and slows down if they do.
func WakePage(ctx context.Context, scan func(context.Context) (Page, error)) (Result, error) {
	began := time.Now()
	scanning, cancel := context.WithTimeout(ctx, CallTimeout)
	page, err := scan(scanning)
	cancel()
	if err != nil {
		return Result{}, err
	}
	worked := time.Since(began)

	keys := make([]string, len(page.Needs))
	for i, need := range page.Needs {
		keys[i] = need.Key
	}
	limit := wakesMax
	if page.isUrgent {
		limit = urgentWakesMax
	}
	outcome := wakeEach(ctx, slices.Values(keys), limit, func(ctx context.Context, key string) error {
		if err := page.Wake(ctx, key); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		return nil
	})
	if !page.isUrgent {
		worked = time.Since(began)
	}
	ctxtime.Sleep(ctx, min(worked, restMax))
	return Result{Next: page.Next, Rows: page.Rows, Outcome: outcome}, context.Cause(ctx)
}

// restMax limits the rest after a page. A page that takes longer has waited for something, such as the expiry of an
// old member, and has not caused load for all that time.
const restMax = time.Second
