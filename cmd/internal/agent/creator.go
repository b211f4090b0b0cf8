package agent

import (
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

	prepared sync.Map      // the kinds that are known to have the right settings
	held     sync.Map      // the activations that hold has subscribed to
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
	full := capacity > 0 && int64(member.State().Held)+pending > capacity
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
	limited, cancel := context.WithTimeout(ctx, min(c.config.StopTimeout, c.config.LeaveTimeout))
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
	if resp.StatusCode >= http.StatusBadRequest {
		return nil
	}
	key, err := to.creation.source.key(resp)
	if err == nil {
		id := placement.Identity{Kind: to.creation.kind, Key: key}
		if to.id.Key == "" && key == "" && !to.creation.subtree {
			c.report.warn("a response has no key where --create expects it", "kind", id.Kind, "status", resp.StatusCode)
		}
		if key == "" || id == to.id {
			return nil
		}
		err = c.place(ctx, member, id)
	}
	if err != nil {
		if ctx.Err() == nil {
			c.report.created.WithLabelValues("failed").Inc()
		}
		return fmt.Errorf("%w: %v", errNotPlaced, err)
	}
	c.report.created.WithLabelValues("placed").Inc()
	return nil
}

func (c *creator) place(ctx context.Context, member *lookupclient.Member, id placement.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	if err := errors.Join(id.Validate(), c.prepare(ctx, id.Kind)); err != nil {
		return err
	}
	c.usage.enter(id)
	defer c.usage.leave(id)
	p, created, err := c.client.PlaceWith(ctx, id, lookupclient.PlaceOptions{Near: placement.Near{Member: c.config.Member.Name}})
	switch {
	case err != nil:
		return err
	case p.Member == c.config.Member.Name:
		return c.hold(member, p) // fails for a previous incarnation
	case created:
		c.prepared.Delete(id.Kind) // an operator may have changed the strategy
		return fmt.Errorf("the cluster chose %s; this agent may be full, slow or excluded by the kind's settings", p.Member)
	}
	return fmt.Errorf("%s already owns the key; the service must generate keys that are unique among all copies", p.Member)
}

// hold subscribes to the activation of p, which exempts it from --idle-timeout. After an idle
// release, the next request could go to a copy that does not know the key.
func (c *creator) hold(member *lookupclient.Member, p lookupclient.Placement) error {
	result := make(chan error, 2)
	go func() {
		result <- member.Subscribe(context.Background(), p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
			_, isHeld := c.held.LoadOrStore(a, true) // a service may return one key many times
			c.usage.record(a, true)
			result <- nil
			if !isHeld {
				defer c.held.Delete(a)
				c.awaitEnd(ctx, a)
			}
			return nil
		})
	}()
	return <-result
}

// awaitEnd applies --created-idle-timeout until the activation or the agent begins to stop.
func (c *creator) awaitEnd(ctx context.Context, a *lookupclient.Activation) {
	var check <-chan time.Time
	for {
		if timeout := c.config.CreatedIdleTimeout; timeout > 0 {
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
