// Package sweep gives the stored jobs, messages and deadlines of a kind their alarms back.
//
// That work is in the application's table, but the alarm that wakes its key is in berth. A restore of either can
// therefore leave work that nothing wakes. A sweep reads the table in pages, and has each key with such work
// activated, because only a key's owner may set its alarm.
//
// This package has the pace of a sweep, and decides which member sweeps after a restore of berth. It knows no SQL
// and no member.
package sweep

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// wakesMax is how many keys a sweep wakes at a time. It is half of the connections that a State uses by default.
	wakesMax = 8
	// CallTimeout limits each call of a sweep to the table or the cluster.
	CallTimeout = 30 * time.Second
)

// Page is what a sweep has found in some adjacent rows of a kind.
type Page struct {
	Keys []string // those that have a job, a message or a deadline, or that cannot be read
	Rows int      // that are not empty
	Next string   // the last key of the page, or "" if no page follows
	// Wake has one of the keys activated, and returns nil once that key has its alarm.
	Wake func(ctx context.Context, key string) error
}

// Result is the outcome of [WakePage].
type Result struct {
	Next                  string // as in [Page]
	Rows, Woken, Failures int
	Failure               string // one of the failures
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

	result := Result{Next: page.Next, Rows: page.Rows}
	var mu sync.Mutex
	var wakes errgroup.Group
	wakes.SetLimit(wakesMax)
	for _, key := range page.Keys {
		wakes.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, CallTimeout)
			defer cancel()
			err := page.Wake(ctx, key)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				result.Failures++
				result.Failure = fmt.Sprintf("key %q: %v", key, err)
			} else {
				result.Woken++
			}
			return nil
		})
	}
	_ = wakes.Wait() // result has the failures
	ctxtime.Sleep(ctx, min(time.Since(began), restMax))
	return result, context.Cause(ctx)
}

// restMax limits the rest after a page. A page that takes longer has waited for something, such as the expiry of an
// old member, and has not caused load for all that time.
const restMax = time.Second
