package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// placeTimeout limits how long a response waits for its key to be placed.
	placeTimeout         = 15 * time.Second
	creationPollInterval = 10 * time.Millisecond
)

var errNotPlaced = errors.New("the service handled the request, but its new key could not be placed on that copy")

// creator places the keys that the service generates on this agent, and keeps them there.
type creator struct {
	config *Config
	client *lookupclient.Client
	peers  *peerList
	usage  *usageTable
	report *reporter

	reserve      int64 // the capacity that is only for renewals
	delaysCordon bool  // see mayRenew

	// A key is tentative if an error response created it, and no request for it has succeeded.
	tentative      sync.Map // a set of activations
	tentativeCount atomic.Int64

	prepared sync.Map      // the kinds that are known to have the right settings
	held     sync.Map      // the activations of created keys
	placing  atomic.Int64  // placements in flight
	pending  atomic.Int64  // admitted requests whose keys are not placed yet
	keyed    atomic.Int64  // requests that have a key, and whose responses may have a new one
	stopped  chan struct{} // closed when the agent begins to shut down
}

// admit returns nil if a new key of kind could not be placed on member. Otherwise the caller must
// call finish, at least once, when the request has a response or has failed.
func (c *creator) admit(ctx context.Context, member *lookupclient.Member, kind string) (finish func()) {
	if member == nil || c.peers.isExcluded(ctx, member.State().Incarnation) {
		return nil
	}
	if err := c.prepare(ctx, kind); err != nil {
		c.report.warn("cannot serve --create", "error", err)
		return nil
	}
	pending := c.pending.Add(1)
	finish = sync.OnceFunc(func() { c.pending.Add(-1) })
	capacity := int64(c.config.Member.Capacity)
	full := capacity > 0 && int64(member.State().Held)+pending > capacity-c.reserve
	select {
	case <-c.stopped:
	default:
		if !full {
			return finish
		}
	}
	finish()
	return nil
}

// expect makes stop wait for a request that has a key and may get another, as at a login. The caller
// must call finish as for admit.
func (c *creator) expect() (finish func()) {
	select {
	case <-c.stopped:
		return func() {}
	default:
		c.keyed.Add(1)
		return sync.OnceFunc(func() { c.keyed.Add(-1) })
	}
}

// stop admits no more requests, waits for the pending ones, and lets created keys become idle. Call
// it once, before the member leaves. Until linger is done, admitted requests have no timeout.
func (c *creator) stop(ctx, linger context.Context) {
	close(c.stopped)
	limited, cancel := context.WithTimeout(ctx, min(c.config.requestTime(), c.config.saveStart()))
	defer cancel()
	for c.pending.Load()+c.keyed.Load() > 0 && limited.Err() == nil {
		ctxtime.Wait(limited, creationPollInterval)
	}
	for c.pending.Load() > 0 && linger.Err() == nil && ctx.Err() == nil {
		ctxtime.Wait(ctx, creationPollInterval)
	}
}

// prepare gives kind the only strategy that lets a member choose itself, and that berth rebalance
// skips. It reads the settings first, because an agent's role may not allow it to change them.
func (c *creator) prepare(ctx context.Context, kind string) error {
	if _, ok := c.prepared.Load(kind); ok {
		return nil
	}
	settings, _, err := c.client.Kind(ctx, kind)
	if err != nil {
		return err
	}
	strategy := placement.PreferLocal{}.Name()
	if settings.Strategy != strategy || settings.Rebalance {
		update := lookupclient.KindUpdate{Strategy: strategy, Rebalance: new(false)}
		if _, err := c.client.SetKind(ctx, kind, update); err != nil {
			return fmt.Errorf("run berth kind set %s --strategy %s --rebalance=false, which the agent could not do: %w", kind, strategy, err)
		}
		c.report.log.Info("changed the kind's settings for --create", "kind", kind, "strategy", strategy, "rebalance", false)
	}
	c.prepared.Store(kind, true)
	return nil
}

// adopt places the key of a response on member, if there is a new one. The error wraps errNotPlaced.
func (c *creator) adopt(ctx context.Context, member *lookupclient.Member, to target, resp *http.Response) error {
	isError := resp.StatusCode >= http.StatusBadRequest
	key, err := to.creation.source.key(resp)
	if err == nil {
		id := placement.Identity{Kind: to.creation.kind, Key: key}
		if to.id.Key == "" && key == "" && !to.creation.subtree && !isError {
			c.report.warn("a response has no key where --create expects it", "kind", id.Kind, "status", resp.StatusCode)
		}
		if key == "" || id == to.id {
			return nil
		}
		err = c.place(ctx, member, id, to.creation, resp)
	}
	if err != nil {
		if ctx.Err() == nil {
			c.report.created.WithLabelValues("failed").Inc()
		}
		if isError { // the client gets an error anyway, and the service's is more useful
			c.report.warn("cannot place the key of an error response", "error", err)
			return nil
		}
		return fmt.Errorf("%w: %v", errNotPlaced, err)
	}
	c.report.created.WithLabelValues("placed").Inc()
	return nil
}

func (c *creator) place(ctx context.Context, member *lookupclient.Member, id placement.Identity, from *creation, resp *http.Response) error {
	tentative := resp.StatusCode >= http.StatusBadRequest
	if tentative {
		defer c.tentativeCount.Add(-1) // hold counts it from then on
		limit := (int64(c.config.Member.Capacity) + 1) / 2
		if c.tentativeCount.Add(1) > limit && limit > 0 {
			return errors.New("such keys already use half of --capacity")
		}
	}
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	if err := errors.Join(id.Validate(), c.prepare(ctx, id.Kind)); err != nil {
		return err
	}
	c.usage.enter(id)
	defer c.usage.leave(id)
	defer c.awaitRoom(ctx, member)()
	p, created, err := c.client.PlaceWith(ctx, id, lookupclient.PlaceOptions{Near: placement.Near{Member: c.config.Member.Name}})
	switch {
	case err != nil:
		return err
	case p.Member == c.config.Member.Name:
		defer c.usage.followCookie(id, from, resp)
		return c.hold(member, p, tentative) // fails for a previous incarnation
	case created:
		c.prepared.Delete(id.Kind) // an operator may have changed the strategy
		return fmt.Errorf("the cluster chose %s; this agent may be full, slow or excluded by the kind's settings", p.Member)
	}
	return fmt.Errorf("%s already owns the key; the service must generate keys that are unique among all copies", p.Member)
}

// hold subscribes to the activation of p, which exempts it from --idle-timeout. After an idle
// release, the next request could go to a copy that does not know the key.
func (c *creator) hold(member *lookupclient.Member, p lookupclient.Placement, tentative bool) error {
	result := make(chan error, 2)
	go func() {
		result <- member.Subscribe(context.Background(), p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
			_, isHeld := c.held.LoadOrStore(a, true) // a service may return one key many times
			c.usage.record(a, true)
			if isHeld {
				c.usage.markShared(a)
				result <- nil
				return nil
			}
			c.track(a, tentative)
			result <- nil
			c.awaitEnd(ctx, a)
			return nil
		})
	}()
	return <-result
}

// track counts a created key until its activation ends.
func (c *creator) track(a *lookupclient.Activation, tentative bool) {
	if tentative {
		c.tentativeCount.Add(1)
		c.tentative.Store(a, nil)
	}
	context.AfterFunc(a.Context(), func() {
		c.confirm(a)
		c.held.Delete(a)
	})
}

// confirm makes a key no longer tentative.
func (c *creator) confirm(a *lookupclient.Activation) {
	if _, ok := c.tentative.LoadAndDelete(a); ok {
		c.tentativeCount.Add(-1)
	}
}

// idleTimeout returns zero if a is never idle.
func (c *creator) idleTimeout(a *lookupclient.Activation) time.Duration {
	created, usual := c.config.CreatedIdleTimeout, c.config.IdleTimeout
	if _, ok := c.tentative.Load(a); ok && usual > 0 {
		return min(usual, cmp.Or(created, usual))
	}
	return created
}

// awaitEnd applies the idle timeout until the activation or the agent begins to stop.
func (c *creator) awaitEnd(ctx context.Context, a *lookupclient.Activation) {
	var check <-chan time.Time
	for {
		if timeout := c.idleTimeout(a); timeout > 0 {
			check = time.After(c.usage.stopIfIdle(a, timeout))
		}
		select {
		case <-check:
		case <-ctx.Done():
			return
		case <-c.stopped:
			return
		}
	}
}
