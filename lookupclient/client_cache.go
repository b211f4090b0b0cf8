package lookupclient

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/cache"
	"github.com/berth/berth/placement"
)

// lookupCache serves lookups from a cache. It deduplicates concurrent misses, and runs a watch that
// invalidates entries. Nothing is cached before the watch has started, and the cache is bypassed
// while the watch is out of sync.
type lookupCache struct {
	client  *Client
	entries *cache.Cache
	// unwatched has the results that entries has rejected, because the watch may have missed their end.
	// They serve only as last known owners.
	unwatched *cache.Cache
	watcher   *cacheWatcher
	stale     *staleLookups
	// Lookup and Reach do not share their calls, because they fail in different ways.
	lookups, resolves cache.FlightGroup[Placement]

	ctx     context.Context // for the watch
	cancel  context.CancelFunc
	mu      sync.Mutex
	started bool
	closed  bool
	done    chan struct{} // closed when the watch has ended
}

// newLookupCache returns a cache that calls onDrop, which may be nil, for each entry that leaves it.
func newLookupCache(c *Client, limit int, onDrop func(Placement, Invalidation)) *lookupCache {
	r := &lookupCache{client: c, entries: cache.New(limit), done: make(chan struct{})}
	if onDrop != nil {
		r.entries.OnDrop = func(e cache.Entry, why cache.Cause) { onDrop(cachedPlacement(e), Invalidation(why)) }
	}
	r.unwatched = cache.New(min(limit, unwatchedMax))
	r.unwatched.Reset(0)
	r.watcher = &cacheWatcher{client: c, cache: r.entries, unwatched: r.unwatched, start: time.Now(), bootStart: BootClock()}
	r.stale = newStaleLookups(c, r.watcher.failing.Load)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// start starts the watch on first use.
func (r *lookupCache) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.started || r.closed {
		return
	}
	r.started = true
	go func() {
		defer close(r.done)
		r.watcher.run(r.ctx)
	}()
}

// close stops the watch and waits for it.
func (r *lookupCache) close() {
	r.mu.Lock()
	r.closed = true
	started := r.started
	r.mu.Unlock()
	r.cancel()
	if started {
		<-r.done
	}
}

// getOrFetch returns the cached placement of id, or else the result of a lookup with fetch.
func (r *lookupCache) getOrFetch(ctx context.Context, id placement.Identity, fetch fetchFunc) (Placement, error) {
	if r.usable(ctx) {
		if e, ok := r.entries.Get(id); ok {
			return cachedPlacement(e), nil
		}
	}
	return r.fetchOnce(ctx, id, &r.lookups, fetch)
}

// usable reports whether a call with ctx may be served from the cache.
func (r *lookupCache) usable(ctx context.Context) bool {
	return r.watcher.fresh() && !r.client.conn.isClosed() && ctx.Err() == nil
}

// fetchOnce calls fetch, or waits for a fetch among flights.
func (r *lookupCache) fetchOnce(
	ctx context.Context, id placement.Identity, flights *cache.FlightGroup[Placement], fetch fetchFunc,
) (Placement, error) {
	r.start()
	if _, ok := ctx.Deadline(); !ok {
		timeout := r.client.config.Timeout
		if flights == &r.resolves {
			timeout = r.client.placeTimeout
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	p, shared, err := flights.Do(ctx, id, func() (Placement, error) { return fetch(ctx) })
	switch {
	case err == cache.ErrWaitCanceled:
		return Placement{}, (&Error{Reason: apiv1.ReasonUnreachable, Message: ctx.Err().Error()}).withContextErr(ctx)
	case shared:
		return p.asCached(), nil
	}
	return p, err
}

// get returns the cached placement of id.
func (r *lookupCache) get(id placement.Identity) (Placement, bool) {
	e, ok := r.entries.Get(id)
	if !ok {
		return Placement{}, false
	}
	return cachedPlacement(e), true
}

func cachedPlacement(e cache.Entry) Placement {
	return Placement{
		Identity:    e.Identity,
		Phase:       placement.Settled,
		Member:      e.Member,
		Address:     e.Address,
		Epoch:       e.Epoch,
		Draining:    e.Draining,
		Index:       e.Index,
		Incarnation: e.Incarnation,
	}.asCached()
}

// put caches the result of a call, if it is settled and was read linearizably.
func (r *lookupCache) put(p Placement) {
	r.start()
	if p.Phase != placement.Settled || p.Level == Stale {
		return
	}
	e := cache.Entry{
		Identity: p.Identity, Epoch: p.Epoch, Index: p.Index,
		Member: p.Member, Incarnation: p.Incarnation, Address: p.Address, Draining: p.Draining,
	}
	if mayHaveEnded := r.entries.Put(e); mayHaveEnded {
		r.unwatched.Put(e)
	}
}

func (r *lookupCache) forget(id placement.Identity, epoch placement.Epoch) {
	r.entries.Remove(id, epoch)
	r.unwatched.Remove(id, epoch)
	r.lookups.Forget(id)
	r.resolves.Forget(id)
}

// asCached marks p as a result that was not read for this call.
func (p Placement) asCached() Placement {
	p.Level, p.Age, p.Cached = Stale, -1, true
	return p
}
