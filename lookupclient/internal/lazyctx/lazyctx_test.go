package lazyctx

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A Timeout ends like one from package context, whether or not its timer was started.
func TestTimeout(t *testing.T) {
	cause := errors.New("cause")
	for _, started := range []bool{false, true} {
		for _, want := range []error{context.DeadlineExceeded, context.Canceled, cause} {
			synctest.Test(t, func(t *testing.T) {
				parent, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				c := WithTimeout(parent, time.Second)
				defer c.Close()
				if c.Err() != nil || context.Cause(c) != nil || c.derived != nil {
					t.Fatalf("new context: %v; timer started: %t", c.Err(), c.derived != nil)
				}
				var ctx context.Context = c
				if started {
					child, cancel := context.WithCancel(c)
					defer cancel()
					ctx = child
				}
				switch want {
				case context.DeadlineExceeded:
					synctest.Sleep(time.Second)
				case context.Canceled:
					c.Close()
				default:
					cancel(cause)
				}
				if got := context.Cause(ctx); got != want {
					t.Errorf("started %t: cause %v, want %v", started, got, want)
				}
				<-ctx.Done()
			})
		}
	}
}
