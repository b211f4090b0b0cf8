package watch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

const (
	// watchViewsMax bounds the views that are pinned for snapshots. Each retains whatever has
	// changed since, at worst a copy of the state.
	watchViewsMax = 16
	// stallTimeout is how long all readers of a view must have read nothing before it can be
	// evicted. It is also the longest that any number of such readers can delay another watcher.
	stallTimeout = time.Second
	// pinTTL is how long a view stays pinned after a reader last took a page.
	pinTTL = time.Minute
)

// watchViews pins the views of the snapshots that are being sent. Watchers share a view if it is
// new enough, so all that wait for room start together.
type watchViews struct {
	mu      sync.Mutex
	list    []*watchPin
	changed chan struct{} // closed when list changes; nil if no watcher waits
}

// watchPin keeps a view until its last reader has finished, or none has read a page for pinTTL.
type watchPin struct {
	views *watchViews
	ring  *events.Ring
	view  atomic.Pointer[snapshot.View] // nil once it is dropped

	// views.mu guards these.
	readers int
	active  time.Time
	expiry  *time.Timer
}

// pin returns a view that is at least as new as the current one. If evict is set, it may take the
// place of a stalled view. The caller must call release once.
//
// After the server has installed a snapshot, the ring restarts before the view is published. Events
// cannot follow the previous view, so pin waits for the new one.
func (w *watcher) pin(ctx context.Context, evict bool) (*watchPin, error) {
	after, _ := w.ring.Span()
	if _, err := w.source.AwaitIndex(ctx, after); err != nil {
		return nil, err
	}
	oldest := w.source.View().Index
	for {
		p, changed, wait := w.service.views.tryPin(w.ring, w.source.View(), oldest, evict)
		if p != nil {
			return p, nil
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-w.service.config.Stopping:
			return nil, stoppingError()
		}
	}
}

// tryPin shares a view whose index is at least oldest, or pins current. If there is no room, it
// returns when to try again.
func (s *watchViews) tryPin(
	ring *events.Ring, current *snapshot.View, oldest uint64, evict bool,
) (_ *watchPin, changed <-chan struct{}, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Backward(s.list) {
		if p.ring == ring && p.view.Load().Index >= oldest {
			p.readers++
			p.touchLocked()
			return p, nil, 0
		}
	}
	if len(s.list) >= watchViewsMax {
		idlest := slices.MinFunc(s.list, func(a, b *watchPin) int { return a.active.Compare(b.active) })
		wait = pinTTL
		if evict {
			wait = stallTimeout - time.Since(idlest.active)
		}
		if wait > 0 {
			if s.changed == nil {
				s.changed = make(chan struct{})
			}
			return nil, s.changed, wait
		}
		idlest.dropLocked()
	}
	p := &watchPin{views: s, ring: ring, readers: 1, active: time.Now()}
	p.view.Store(current)
	p.expiry = time.AfterFunc(pinTTL, p.expire)
	s.list = append(s.list, p)
	s.notifyLocked()
	return p, nil, 0
}

func (s *watchViews) notifyLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// touch records that a reader has taken a page.
func (p *watchPin) touch() {
	p.views.mu.Lock()
	defer p.views.mu.Unlock()
	p.touchLocked()
}

func (p *watchPin) touchLocked() {
	if p.view.Load() != nil {
		p.active = time.Now()
		p.expiry.Reset(pinTTL)
	}
}

// release records that a reader has finished.
func (p *watchPin) release() {
	p.views.mu.Lock()
	defer p.views.mu.Unlock()
	p.readers--
	if p.readers == 0 {
		p.dropLocked()
	}
}

func (p *watchPin) expire() {
	p.views.mu.Lock()
	defer p.views.mu.Unlock()
	p.dropLocked()
}

func (p *watchPin) dropLocked() {
	p.expiry.Stop()
	p.view.Store(nil)
	p.views.list = slices.DeleteFunc(p.views.list, func(x *watchPin) bool { return x == p })
	p.views.notifyLocked()
}
