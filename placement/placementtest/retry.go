package placementtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// retrier hides injected failures from a case by retrying as the contracts allow. It repeats
// idempotent calls. After a failed Store it calls Load, and reacquires the lock if nothing was
// stored. It tracks the locks acquired through it, so that the case observes what it would without
// failures.
type retrier struct {
	mu    sync.Mutex
	locks map[placement.SpawnLock]*heldLock
}

// heldLock tracks a lock that was returned to a case.
type heldLock struct {
	acquired       time.Time
	current        placement.SpawnLock // the original lock, or its reacquired replacement
	finished       bool                // released or used
	storesInFlight int
	storesDone     int // successful or not
}

// live reports whether the holder may still use the lock.
func (h *heldLock) live() bool {
	return !h.finished && time.Since(h.acquired) < placement.SpawnLockStaleMax
}

// retryInjected repeats call until it returns something other than ErrInjected.
func retryInjected(call func() error) error {
	for {
		if err := call(); !errors.Is(err, ErrInjected) {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

// wrap returns an instance that retries calls to inner.
func (p *retrier) wrap(inner Instance) Instance {
	x := retryingCaller{p, inner}
	var out Instance
	if inner.Locker != nil && inner.Storage != nil {
		out.Locker, out.Storage = x, x
	}
	if inner.Activator != nil {
		out.Activator = retryingActivator{inner.Activator}
	}
	return out
}

type retryingCaller struct {
	*retrier
	inner Instance
}

// held returns the state of l, or nil if l was not acquired through this retrier.
func (p retryingCaller) held(l placement.SpawnLock) *heldLock {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.locks[l]
}

// TryAcquire implements [placement.Locker].
func (p retryingCaller) TryAcquire(ctx context.Context, id placement.Identity) (l placement.SpawnLock, err error) {
	err = retryInjected(func() error {
		l, err = p.inner.TryAcquire(ctx, id)
		return err
	})
	if err == nil {
		p.mu.Lock()
		p.locks[l] = &heldLock{acquired: time.Now(), current: l}
		p.mu.Unlock()
	}
	return l, err
}

// Release implements [placement.Locker].
func (p retryingCaller) Release(ctx context.Context, l placement.SpawnLock) error {
	h := p.held(l)
	for {
		now := l
		if h != nil {
			p.mu.Lock()
			now = h.current
			p.mu.Unlock()
		}
		if err := retryInjected(func() error { return p.inner.Release(ctx, now) }); err != nil || h == nil {
			return err
		}
		p.mu.Lock()
		h.finished = true
		same := h.current == now
		p.mu.Unlock()
		if same {
			return nil
		}
	}
}

// Load implements [placement.Storage].
func (p retryingCaller) Load(ctx context.Context, id placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	err = retryInjected(func() error {
		a, ok, err = p.inner.Load(ctx, id)
		return err
	})
	return a, ok, err
}

// Wait implements [placement.Storage]. A concurrent Store may have lost its lock to an injected
// failure and still succeed on a retry, so Wait repeats if it overlapped with a Store.
func (p retryingCaller) Wait(ctx context.Context, id placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	for {
		_, before := p.storeCounts(id)
		err = retryInjected(func() error {
			a, ok, err = p.inner.Wait(ctx, id)
			return err
		})
		now, after := p.storeCounts(id)
		overlapped := now != 0 || after != before
		if err != nil || ok || !overlapped {
			return a, ok, err
		}
		time.Sleep(time.Millisecond)
	}
}

// storeCounts returns the number of in-flight and of completed Store calls for id.
func (p retryingCaller) storeCounts(id placement.Identity) (now, over int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l, h := range p.locks {
		if l.Identity == id {
			now += h.storesInFlight
			over += h.storesDone
		}
	}
	return now, over
}

// Store implements [placement.Storage].
func (p retryingCaller) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	h := p.held(l)
	if h == nil {
		return retryInjected(func() error { return unwrapLockNotFound(p.inner.Store(ctx, l, a)) })
	}
	p.mu.Lock()
	h.storesInFlight++
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		h.storesInFlight--
		h.storesDone++
		p.mu.Unlock()
	}()
	for {
		p.mu.Lock()
		now := h.current
		p.mu.Unlock()
		err := p.inner.Store(ctx, now, a)
		if err == nil {
			p.mu.Lock()
			h.finished = true
			p.mu.Unlock()
		}
		if !errors.Is(err, ErrInjected) {
			return err
		}
		if err, done := p.recoverStore(ctx, h, l.Identity, a); done {
			return err
		}
	}
}

// unwrapLockNotFound strips ErrInjected from an error that also wraps ErrLockNotFound, so that the
// call is not retried.
func unwrapLockNotFound(err error) error {
	if errors.Is(err, placement.ErrLockNotFound) {
		return placement.ErrLockNotFound
	}
	return err
}

// recoverStore determines the outcome of a failed Store. If nothing was stored, it reacquires the
// lock and returns done == false.
func (p retryingCaller) recoverStore(
	ctx context.Context, h *heldLock, id placement.Identity, a placement.StoredActivation,
) (err error, done bool) {
	gone := fmt.Errorf("store %v: %w", id, placement.ErrLockNotFound)
	p.mu.Lock()
	live := h.live()
	p.mu.Unlock()
	if !live {
		return gone, true
	}
	got, ok, err := p.Load(ctx, id)
	switch {
	case err != nil:
		return err, true
	case ok && got == a:
		return nil, true
	case ok:
		return gone, true
	}
	var l placement.SpawnLock
	err = retryInjected(func() error {
		l, err = p.inner.TryAcquire(ctx, id)
		return err
	})
	if errors.Is(err, placement.ErrNotGranted) {
		return gone, true
	}
	if err != nil {
		return err, true
	}
	p.mu.Lock()
	h.current = l
	over := h.finished
	p.mu.Unlock()
	if over { // released concurrently
		return errors.Join(gone, retryInjected(func() error { return p.inner.Release(ctx, l) })), true
	}
	return nil, false
}

// Remove implements [placement.Storage].
func (p retryingCaller) Remove(ctx context.Context, id placement.Identity, a placement.StoredActivation) error {
	return retryInjected(func() error { return p.inner.Remove(ctx, id, a) })
}

// RemoveMember implements [placement.Storage].
func (p retryingCaller) RemoveMember(ctx context.Context, member placement.MemberID) error {
	return retryInjected(func() error { return p.inner.RemoveMember(ctx, member) })
}

type retryingActivator struct{ inner placement.Activator }

// Ensure implements [placement.Activator].
func (p retryingActivator) Ensure(ctx context.Context, id placement.Identity) (a placement.Activated, err error) {
	err = retryInjected(func() error {
		a, err = p.inner.Ensure(ctx, id)
		return err
	})
	return a, err
}

// End implements [placement.Activator].
func (p retryingActivator) End(ctx context.Context, a placement.Activated) error {
	return retryInjected(func() error { return p.inner.End(ctx, a) })
}
