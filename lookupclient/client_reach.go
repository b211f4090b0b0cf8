package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// ErrGone indicates that the owner is not at the placement's address, or has another epoch. The
// function passed to [Client.Reach] returns it, possibly wrapped, if the request is safe to retry.
var ErrGone = errors.New("the owner is gone")

// reachTimeout is the minimum timeout of Reach if its context has no deadline. It covers the expiry
// of a member's default lease, and the new placement that follows.
const reachTimeout = 15 * time.Second

// ReachError is returned by [Client.Reach] when it gives up on reaching an owner.
type ReachError struct {
	// Placement is the last placement that was tried.
	Placement Placement
	// Attempts is the number of attempts.
	Attempts int
	// Err is the error of the last attempt, and wraps [ErrGone]. If Reach gave up because its
	// context was done, Err also wraps the context's cause.
	Err error
}

func (e *ReachError) Error() string {
	return fmt.Sprintf("reach %v: gave up after %d attempts, the last on %s at %s: %v", e.Placement.Identity, e.Attempts, e.Placement.Member, e.Placement.Address, e.Err)
}

// Unwrap returns Err.
func (e *ReachError) Unwrap() error { return e.Err }

// Reach resolves the owner of id and calls f with it, placing id first if it has no owner. f makes
// the request to the owner, and must send the epoch with it. Resolving takes one call to a server,
// whether id is new or not, and none if its placement is cached.
//
// If f returns an error that wraps [ErrGone], Reach invalidates the cached placement, backs off,
// and starts over. It makes up to [Config.Attempts] attempts, until ctx is done. If ctx has no
// deadline, the timeout is 15s or [Config.Timeout], whichever is longer. A dead owner remains the
// owner until its lease expires, which takes up to 6.25s with the default member TTL.
//
// The context passed to f covers all attempts. f may set a shorter timeout for one attempt; only f
// knows whether a request that timed out is safe to retry.
//
// Reach returns a [*ReachError] if it gives up. Other errors from f, Lookup and Place are returned
// unchanged.
func (c *Client) Reach(ctx context.Context, id placement.Identity, f func(ctx context.Context, p Placement) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(reachTimeout, c.conn.config.Timeout))
		defer cancel()
	}
	policy := newBackoffPolicy()
	for attempts := 1; ; attempts++ {
		p, err := c.resolve(ctx, id)
		if err != nil {
			return err
		}
		if err = f(ctx, p); !errors.Is(err, ErrGone) {
			return err
		}
		c.Forget(id, p.Epoch)
		c.conn.warnings.warn("could not reach the owner", "", "identity", id.String(), "member", string(p.Member), "address", p.Address, "error", err)
		if h := c.conn.config.Hooks.Gone; h != nil {
			h(p)
		}
		if limit := c.conn.config.Attempts; limit > 0 && attempts == limit {
			return &ReachError{p, attempts, err}
		}
		select {
		case <-time.After(policy.normal.NextBackOff()):
		case <-c.conn.ctx.Done():
			return errClientClosed
		case <-ctx.Done():
			return &ReachError{p, attempts, fmt.Errorf("%w; %w", err, context.Cause(ctx))}
		}
	}
}

// resolve returns the owner of id, placing it if necessary. It reports to the hooks as a Lookup
// would, followed by a Place if the identity was new.
func (c *Client) resolve(ctx context.Context, id placement.Identity) (p Placement, err error) {
	begin, created := time.Now(), false
	fetch := func(ctx context.Context) (p Placement, err error) {
		p, created, err = c.lookUpOrPlace(ctx, id)
		return p, err
	}
	if c.cache != nil {
		p, err = c.cache.getOrFetch(ctx, id, &c.cache.resolves, fetch)
	} else {
		p, err = fetch(ctx)
	}
	hooks := &c.conn.config.Hooks
	wasAbsent := created || errors.Is(err, ErrNoMember) || errors.Is(err, ErrBlocked) || errors.Is(err, ErrLimit)
	if hooks.Lookup != nil && wasAbsent {
		hooks.Lookup(Placement{}, &Error{Reason: apiv1.ReasonNotPlaced, Message: id.String() + " is not placed"}, time.Since(begin))
	} else if hooks.Lookup != nil {
		hooks.Lookup(p, err, time.Since(begin))
	}
	if hooks.Place != nil && wasAbsent {
		hooks.Place(p, created, err, time.Since(begin))
	}
	return p, err
}

// lookUpOrPlace makes a Place call that a server treats as a lookup if id is settled.
func (c *Client) lookUpOrPlace(ctx context.Context, id placement.Identity) (p Placement, created bool, err error) {
	for {
		// An old index saves the round trip for a fresh one. If it is too old, the call is retried.
		retry := &apiv1.Retry{RequestId: ulid.Make().String(), KnownIndex: c.conn.knownIndex()}
		req, resp := &apiv1.PlaceRequest{Kind: id.Kind, Key: id.Key, Retry: retry, LookupFirst: true}, &apiv1.PlaceResponse{}
		if err = c.conn.invokeOwned(ctx, apiv1.Placements_Place_FullMethodName, req, resp); err == nil {
			c.conn.reachPlaces.Store(resp.Created)
			return c.addToCache(placementOf(resp.Placement, resp.Read)), resp.Created, nil
		}
		// The caller needs an owner now, whatever became of an earlier placement or attempt.
		var e *Error
		forgotten := errors.As(err, &e) && e.Metadata["forgotten"] != ""
		if !forgotten && !errors.Is(err, ErrFenced) || ctx.Err() != nil {
			return Placement{}, false, err
		}
	}
}
