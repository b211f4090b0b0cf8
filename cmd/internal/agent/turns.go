package agent

import (
	"context"
	"slices"
	"sync"
)

// priority orders the deactivate hooks that wait for a turn.
type priority int

const (
	priorityNormal   priority = iota
	priorityAwaited           // a rejected key that a request waits for
	priorityNotFound          // a rejected key that has only had status 404 or 410
	priorityRejected          // any other key that has only had rejections
)

// turns limits the concurrent deactivate hooks of each kind to --max-hooks. The member has the same
// limit, but serves its queue in order, so rejected keys could keep the others from their saves. It is
// safe for concurrent use.
type turns struct {
	limit int

	mu     sync.Mutex
	kinds  map[string]*kindTurns
	paused bool // rejected keys get no turn
}

type kindTurns struct {
	running int
	waiting [priorityRejected + 1][]chan struct{} // oldest first; each is closed at its turn
}

func newTurns(limit int) *turns { return &turns{limit: limit, kinds: map[string]*kindTurns{}} }

// await waits for a turn, which the caller must end with finish. ctx must last as long as the service,
// because a caller that gives up loses its turn for all. If awaited closes, a rejected key goes ahead
// of the other rejected keys.
func (t *turns) await(ctx context.Context, kind string, p priority, awaited <-chan struct{}) (finish func(), err error) {
	granted := make(chan struct{})
	var k *kindTurns
	t.update(func() {
		if t.kinds[kind] == nil {
			t.kinds[kind] = &kindTurns{}
		}
		k = t.kinds[kind]
		k.waiting[p] = append(k.waiting[p], granted)
	})
	for {
		select {
		case <-awaited:
			awaited = nil
			t.update(func() { k.promote(granted, p) })
		case <-granted:
			return func() { t.update(func() { k.running-- }) }, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// pauseRejected sets whether rejected keys must wait even if a turn is free.
func (t *turns) pauseRejected(paused bool) { t.update(func() { t.paused = paused }) }

// isIdle reports whether no hook has a turn.
func (t *turns) isIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range t.kinds {
		if k.running > 0 {
			return false
		}
	}
	return true
}

// waitingRejected returns how many rejected keys have not had their turn.
func (t *turns) waitingRejected() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range t.kinds {
		for _, queue := range k.waiting[priorityAwaited:] {
			n += len(queue)
		}
	}
	return n
}

// update makes a change, and then grants the free turns.
func (t *turns) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	for _, k := range t.kinds {
		k.grant(priorityNormal, t.limit)
		if !t.paused {
			k.grant(priorityAwaited, t.limit)
			k.grant(priorityNotFound, t.limit)
			k.grant(priorityRejected, t.limit)
		}
	}
}

// promote raises a hook to priorityAwaited, if it still waits with a lower priority.
func (k *kindTurns) promote(granted chan struct{}, from priority) {
	if i := slices.Index(k.waiting[from], granted); i >= 0 && from > priorityAwaited {
		k.waiting[from] = slices.Delete(k.waiting[from], i, i+1)
		k.waiting[priorityAwaited] = append(k.waiting[priorityAwaited], granted)
	}
}

func (k *kindTurns) grant(p priority, limit int) {
	for len(k.waiting[p]) > 0 && k.running < limit {
		close(k.waiting[p][0])
		k.waiting[p] = k.waiting[p][1:]
		k.running++
	}
}
