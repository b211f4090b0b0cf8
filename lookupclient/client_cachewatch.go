package lookupclient

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/cache"
	"github.com/berth/berth/placement"
)

const (
	// watchIdleTimeout is how long the watch may be out of sync before the cache is bypassed. A
	// server sends a progress mark at least every five seconds.
	watchIdleTimeout = 8 * time.Second
	// watchRestartDelay is the delay before a failed watch is restarted.
	watchRestartDelay = time.Second
)

// invalidatingEvents are the events that invalidate the cached placements of an identity or a
// member. REMOVED is not needed: only settled placements are cached, and those become UNSETTLED
// first.
var invalidatingEvents = []apiv1.Event_Type{
	apiv1.Event_UNSETTLED, apiv1.Event_STOPPING, apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED,
}

// cacheWatcher watches the cluster and deletes ended placements from a cache.
type cacheWatcher struct {
	client    *Client
	cache     *cache.Cache
	unwatched *cache.Cache
	ends      cache.Subscribers // notified when a placement may have ended
	start     time.Time
	bootStart time.Duration // BootClock at start
	syncedAt  atomic.Int64  // time since start up to which all events are applied; 0 if not synced yet
	failing   atomic.Bool   // the watch has found no server with a leader since its last update
	position  *Position     // where to resume; nil to start over
	backlog   struct {      // the newest index that the server had reported, but not yet sent events for
		index uint64
		since time.Duration // when it reported that index, as time since start
	}
}

// now returns the time since the watcher was created. It includes time during which the machine was
// suspended, because no events were received then.
func (w *cacheWatcher) now() time.Duration { return max(time.Since(w.start), BootClock()-w.bootStart) }

// fresh reports whether the watch was in sync recently enough for the cache to be used.
func (w *cacheWatcher) fresh() bool { return w.syncedWithin(watchIdleTimeout) }

// syncedWithin reports whether the watch was in sync less than limit ago.
func (w *cacheWatcher) syncedWithin(limit time.Duration) bool {
	syncedAt := time.Duration(w.syncedAt.Load())
	return syncedAt > 0 && w.now()-syncedAt < limit
}

// run watches until ctx is canceled, the client is closed, or a different cluster responds.
func (w *cacheWatcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		switch err := w.watch(ctx); {
		case errors.Is(err, errWatchIdle): // resume from the same position on another server
			w.failing.Store(true)
			continue
		case errors.Is(err, ErrClusterMismatch), errors.Is(err, ErrClosed):
			w.reset()
			return
		case isCompacted(err), errors.Is(err, errWatchReset): // invalidations were missed
			w.reset()
		}
		select {
		case <-time.After(watchRestartDelay):
		case <-ctx.Done():
		}
	}
}

func (w *cacheWatcher) reset() {
	w.position = nil
	w.syncedAt.Store(0)
	w.cache.Reset(^uint64(0))
	w.unwatched.Reset(0)
}

func isCompacted(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Reason == apiv1.ReasonIndexCompacted
}

// errWatchIdle indicates that the server sent nothing, not even a progress mark.
var errWatchIdle = errors.New("watch timed out without a message")

// errWatchReset indicates that the server skipped events and started to send a snapshot, which the
// cache does not use.
var errWatchReset = errors.New("watch was reset")

// watch runs one watch, and returns the error that ended it.
func (w *cacheWatcher) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(watchIdleTimeout, func() { cancel(errWatchIdle) })
	defer idle.Stop()
	var end error
	x := &watcher{
		client:       w.client,
		config:       WatchConfig{Types: invalidatingEvents, Since: w.position},
		position:     w.position,
		endsByMember: true,
	}
	x.onEvent = func(e *apiv1.Event) {
		idle.Reset(watchIdleTimeout) // the events of a single index can take long to arrive
		w.invalidate(e)
	}
	x.onError = func(err error) { w.failing.Store(errors.Is(err, ErrUnavailable)) }
	x.yield = func(u Update, err error) bool {
		if u.Reset != 0 {
			err = errWatchReset
		}
		end = err
		if err != nil {
			return false
		}
		idle.Reset(watchIdleTimeout)
		w.advance(u, x.newest)
		w.failing.Store(false)
		return true
	}
	x.run(ctx)
	return end
}

// invalidate applies an event to the cache, and reports an expired member to the routers.
func (w *cacheWatcher) invalidate(e *apiv1.Event) {
	switch e.Type {
	case apiv1.Event_UNSETTLED, apiv1.Event_STOPPING:
		id := placement.Identity{Kind: e.Kind, Key: e.Key}
		w.cache.Invalidate(id, e.Index)
		w.unwatched.Remove(id, 0)
		w.ends.Notify(id)
	case apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED:
		w.cache.InvalidateMember(placement.MemberID(e.Member), e.Index)
		w.unwatched.InvalidateMember(placement.MemberID(e.Member), e.Index)
		w.ends.NotifyAll()
	}
	if e.Type == apiv1.Event_MEMBER_EXPIRED { // after the invalidation, so that a retry finds the next owner
		w.client.owners.Waits.OnExpired(placement.Incarnation(e.Incarnation))
	}
}

// advance records the position of u. newest is the server's last applied index when it sent u.
func (w *cacheWatcher) advance(u Update, newest uint64) {
	index, now := u.Position.Index, max(1, w.now())
	restored := w.position != nil && w.position.Generation != u.Position.Generation
	if restored {
		w.unwatched.Reset(0)
	}
	if w.position == nil || restored {
		w.cache.Reset(index)
		newest = index // the cache is empty, so older events do not matter
	}
	w.position = &u.Position
	switch {
	case index >= newest:
		w.syncedAt.Store(int64(now))
	case index >= w.backlog.index:
		w.syncedAt.Store(int64(w.backlog.since))
	default:
		return // still catching up: old invalidations may be in flight
	}
	w.backlog.index, w.backlog.since = newest, now
}
