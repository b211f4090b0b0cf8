package agent

import (
	"context"
	"slices"
	"sync"
)

// priority orders the deactivate hooks that wait for a slot.
type priority int

const (
	priorityNormal   priority = iota
	priorityAwaited           // a rejected key that a request waits for
	priorityNotFound          // a rejected key that has only had status 404 or 410
	priorityRejected          // any other key that has only had rejections
)

// hookLimiter limits the concurrent deactivate hooks of each kind to --max-hooks. The member has the same
// limit, but serves its queue in order, so rejected keys could keep the others from their saves. It is
// safe for concurrent use.
type hookLimiter struct {
	limit int

	mu     sync.Mutex
	kinds  map[string]*kindHooks
	paused bool // rejected keys get no slot
}

type kindHooks struct {
	running int
	waiting [priorityRejected + 1][]chan struct{} // oldest first; each is closed once its hook has a slot
}

func newHookLimiter(limit int) *hookLimiter {
	return &hookLimiter{limit: limit, kinds: map[string]*kindHooks{}}
}

// await waits for a slot, which the caller must end with finish. ctx must last as long as the service,
// because a caller that gives up loses its slot for all. If awaited closes, a rejected key goes ahead
// of the other rejected keys.
func (l *hookLimiter) await(ctx context.Context, kind string, p priority, awaited <-chan struct{}) (finish func(), err error) {
	granted := make(chan struct{})
	var k *kindHooks
	l.update(func() {
		if l.kinds[kind] == nil {
			l.kinds[kind] = &kindHooks{}
		}
		k = l.kinds[kind]
		k.waiting[p] = append(k.waiting[p], granted)
	})
	for {
		select {
		case <-awaited:
			awaited = nil
			l.update(func() { k.promote(granted, p) })
		case <-granted:
			return func() { l.update(func() { k.running-- }) }, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// pauseRejected sets whether rejected keys must wait even if a slot is free.
func (l *hookLimiter) pauseRejected(paused bool) { l.update(func() { l.paused = paused }) }

// isIdle reports whether no hook has a slot.
func (l *hookLimiter) isIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kinds {
		if k.running > 0 {
			return false
		}
	}
	return true
}

// waitingRejected returns how many rejected keys have not had a slot.
func (l *hookLimiter) waitingRejected() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kinds {
		for _, queue := range k.waiting[priorityAwaited:] {
			n += len(queue)
		}
	}
	return n
}

// update makes a change, and then grants the free slots.
func (l *hookLimiter) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	for _, k := range l.kinds {
		k.grant(priorityNormal, l.limit)
		if !l.paused {
			k.grant(priorityAwaited, l.limit)
			k.grant(priorityNotFound, l.limit)
			k.grant(priorityRejected, l.limit)
		}
	}
}

// promote raises a hook to priorityAwaited, if it still waits with a lower priority.
func (k *kindHooks) promote(granted chan struct{}, from priority) {
	if i := slices.Index(k.waiting[from], granted); i >= 0 && from > priorityAwaited {
		k.waiting[from] = slices.Delete(k.waiting[from], i, i+1)
		k.waiting[priorityAwaited] = append(k.waiting[priorityAwaited], granted)
	}
}

func (k *kindHooks) grant(p priority, limit int) {
	for len(k.waiting[p]) > 0 && k.running < limit {
		close(k.waiting[p][0])
		k.waiting[p] = k.waiting[p][1:]
		k.running++
	}
}
