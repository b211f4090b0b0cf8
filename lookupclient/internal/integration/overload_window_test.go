package integration_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/overload"
	"github.com/berth/berth/placement"
)

const (
	// The member of an overload activates overloadCapacity identities a second.
	overloadCapacity, overloadActivation = 20, 200 * time.Millisecond
	overloadRate                         = 4 * overloadCapacity
)

// overloadedKind is a client without CPU time that resolves more new identities than their member can activate.
type overloadedKind struct {
	client             *lookupclient.Client
	callers            sync.WaitGroup
	retries, successes atomic.Int64
}

func newOverload(w *world) *overloadedKind {
	kind := slowKind(overloadActivation)
	kind.MaxActivating = int(overloadCapacity * overloadActivation / time.Second)
	w.memberWith("a", kind)
	o := &overloadedKind{}
	o.client = w.clientWith("client", func(config *lookupclient.Config) {
		config.Hooks.Retry = func(apiv1.Reason) { o.retries.Add(1) }
	})
	return o
}

// offer starts resolutions for some seconds, and does not wait for them.
func (o *overloadedKind) offer(t *testing.T, seconds int, timeout time.Duration) {
	starved := overload.WithStarvationCheck(t.Context(), func(time.Time) bool { return true })
	for _, id := range carts(seconds * overloadRate) {
		time.Sleep(time.Second / overloadRate)
		o.callers.Go(func() {
			ctx, cancel := context.WithTimeout(starved, timeout)
			defer cancel()
			if _, err := o.client.Resolve(ctx, id); err == nil {
				o.successes.Add(1)
			}
		})
	}
}

// A lasting overload neither multiplies the calls nor admits them too late to succeed.
func TestOverload_LastingKeepsCapacity(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const seconds = 20
	for _, timeout := range []time.Duration{5 * time.Second, 10 * time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
				o := newOverload(w)
				o.offer(t, seconds, timeout)
				if got, want := o.successes.Load(), int64(seconds*overloadCapacity*9/10); got < want {
					t.Errorf("got %d successes, want at least %d", got, want)
				}
				if got, limit := o.retries.Load(), int64(seconds*overloadRate); got == 0 || got > limit {
					t.Errorf("got %d retries, want 1 to %d", got, limit)
				}
				o.callers.Wait()
			})
		})
	}
}

func TestOverload_BehindBacklog(t *testing.T) {
	newID := placement.Identity{Kind: "cart", Key: "new"}
	for name, check := range map[string]func(*testing.T, *overloadedKind){
		"a settled identity does not wait": func(t *testing.T, o *overloadedKind) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			must(o.client.Resolve(ctx, cart(1)))(t)
		},
		"an invalid identity does not wait": func(t *testing.T, o *overloadedKind) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			if _, err := o.client.Resolve(ctx, placement.Identity{Kind: "cart"}); !errors.Is(err, lookupclient.ErrInvalid) {
				t.Errorf("got %v, want ErrInvalid", err)
			}
		},
		"a shorter timeout goes first": func(t *testing.T, o *overloadedKind) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			must(o.client.Resolve(ctx, newID))(t)
		},
		"a timeout reports the overload": func(t *testing.T, o *overloadedKind) {
			ctx, cancel := context.WithTimeout(t.Context(), overloadActivation)
			defer cancel()
			_, err := o.client.Resolve(ctx, newID)
			if !errors.Is(err, lookupclient.ErrOverloaded) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want ErrOverloaded and DeadlineExceeded", err)
			}
		},
		"Close ends the wait": func(t *testing.T, o *overloadedKind) {
			time.AfterFunc(time.Second, func() { _ = o.client.Close() })
			begin := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := o.client.Resolve(ctx, newID)
			if took := time.Since(begin); !errors.Is(err, lookupclient.ErrClosed) || took != time.Second {
				t.Errorf("got %v after %v, want ErrClosed after 1s", err, took)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "Close ends the wait" {
				t.Skip("slow")
			}
			bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
				o := newOverload(w)
				o.offer(t, 10, time.Minute)
				check(t, o)
				_ = o.client.Close()
				o.callers.Wait()
			})
		})
	}
}
