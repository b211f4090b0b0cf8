package main

import (
	"context"
	"database/sql"
	"time"

	"github.com/berth/berth/lookupclient/sqlstate"
)

// runHealthChecks calls sqlstate.HealthCheck as a Service does, for as long as the writes last.
func runHealthChecks(ctx context.Context, db, checks *sql.DB) (r checkResult) {
	const interval, timeout = time.Second, 3 * time.Second
	check := sqlstate.HealthCheck(db, checks, sqlstate.Options{})
	faultAt, inARow := time.Now().Add(*warmUp), 0
	for time.Since(faultAt) < *duration {
		next := time.After(interval)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		if err := check(ctx); err != nil {
			inARow++
			r.LastFailure = time.Since(faultAt)
		} else {
			inARow = 0
		}
		cancel()
		r.FailedInARow = max(r.FailedInARow, inARow)
		<-next
	}
	return r
}
