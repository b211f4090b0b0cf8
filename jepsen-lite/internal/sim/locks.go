package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// locks is the number of exclusive locks in use at a time. Their names change every
// identityLifetime, as do those of the shared lock and the semaphore.
const locks = 2

// The last exclusive lock has a lock-delay. Like berth lock run, a holder that loses it keeps
// working until stopMargin before the delay ends.
const lockDelay, stopMargin = 3 * time.Second, 1100 * time.Millisecond

// promptBreakEvery is the interval between seeds in which the operator breaks a lock with a
// lock-delay as soon as its holder is cut off. The holder then keeps working for longest after the
// break, which random breaks rarely achieve.
const promptBreakEvery = 11

// drawLock picks a random lock to acquire.
func (c *caller) drawLock() workload.LockRequest {
	at := time.Duration(c.w.journal.now()) / identityLifetime
	var exclusive []string
	for n := range locks {
		exclusive = append(exclusive, fmt.Sprintf("lock-%d-%d", at, n))
	}
	x := workload.DrawLockRequest(c.Random, exclusive, fmt.Sprint("-", int(at)))
	if x.Name == exclusive[locks-1] {
		x.Options.Delay = lockDelay
	}
	return x
}

// contend acquires, holds and releases locks until ctx is done.
func (c *caller) contend(ctx context.Context) {
	x := workload.Contender{
		Caller: c.Caller, Client: c.client, Session: lookupclient.SessionConfig{Holder: c.Name, TTL: ttl, Now: c.w.clock(c.Name, c.host)},
		Want: c.drawLock, Use: c.holdLock, Rest: c.think,
	}
	x.Run(ctx)
}

// breakLocks force-releases a random lock from time to time, until ctx is done. After the faults it
// does so more often, because it must be seen to succeed and the lock may be free.
func (c *caller) breakLocks(ctx context.Context) {
	api := apiv1.NewLocksClient(c.client.Conn())
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, 5*time.Second)
		c.Break(call, api, c.drawLock().Name)
		cancel()
		pause := identityLifetime
		if c.w.healed.Load() {
			pause = time.Second
		}
		time.Sleep(c.drawDuration(pause))
	}
}

// breakIfCutOff breaks the delayed lock of a holder that has become degraded, until ctx is done.
func (c *caller) breakIfCutOff(ctx context.Context) {
	api := apiv1.NewLocksClient(c.client.Conn())
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		h := c.w.delayedHold.Load()
		if h != nil && h.holder.degraded() && c.w.delayedHold.CompareAndSwap(h, nil) {
			call, cancel := context.WithTimeout(ctx, 5*time.Second)
			c.Break(call, api, h.lock)
			cancel()
		}
	}
}

// delayedHold is a hold of a lock with a lock-delay.
type delayedHold struct {
	lock   string
	holder *caller
}

// degraded reports whether the caller's server, or else its own host, has slow links or is
// partitioned from most servers.
func (c *caller) degraded() bool {
	host := cmp.Or(c.Server, c.host)
	c.w.mu.Lock()
	slow := c.w.slow[host] > 0
	c.w.mu.Unlock()
	return slow || c.w.links.cutFromMajority(host, c.w.servers())
}

// holdLock records the hold, writes to the resource, and keeps the lock for a random time or until
// it is lost.
func (c *caller) holdLock(_ context.Context, l *workload.Holding) {
	if l.Check() != nil { // lost before it was used
		return
	}
	end := c.w.beginHold(history.Hold{Lock: l.LockRequest.Name, Member: l.By, Epoch: uint64(l.Token), Mode: l.Mode})
	if l.Options.Delay > 0 {
		h := &delayedHold{l.LockRequest.Name, c}
		c.w.delayedHold.Store(h)
		defer c.w.delayedHold.CompareAndSwap(h, nil)
	}
	if l.Mode == history.Exclusive { // concurrent holders have no single newest token
		c.w.resource.write(c.w, l.LockRequest.Name, l.By, uint64(l.Token))
	}
	select {
	case <-time.After(c.drawDuration([]time.Duration{100 * time.Millisecond, 3 * time.Second}[c.Random.IntN(2)])):
	case <-l.Context().Done():
	}
	for l.Check() == nil && c.degraded() { // a release would not get through
		time.Sleep(20 * time.Millisecond)
	}
	if err := l.Check(); l.Options.Delay > 0 && (errors.Is(err, lookupclient.ErrLeaseLost) || errors.Is(err, lookupclient.ErrLockLost)) {
		clock := c.w.clock(c.Name, c.host)
		for begin := clock(); clock() < begin+lockDelay-stopMargin; {
			time.Sleep(20 * time.Millisecond)
		}
	}
	end(l.Context())
}
