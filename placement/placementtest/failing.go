package placementtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/berth/berth/placement"
)

// ErrInjected is the error of the failures that [Failing] injects. A call that returns it has
// changed nothing, except that Store has released its lock.
var ErrInjected = errors.New("injected failure")

// failPercent is the percentage of calls that fail.
const failPercent = 20

// Failing returns a factory whose instances fail 20% of their calls, like Proto.Actor's
// FailureInjectionStorage. A failing Store first releases its lock, and half of the time its error
// also wraps [placement.ErrLockNotFound]. The seed and the order of the calls determine which calls
// fail.
//
// Cases that need a call to succeed retry it in the ways that the contracts allow.
func Failing(f Factory, seed uint64) Factory {
	f.injector = &faultInjector{rng: rand.New(rand.NewPCG(seed, 80))}
	inner := f.New
	f.New = func(t testing.TB) Place {
		p := inner(t)
		open := p.Open
		p.Open = func() Instance { return f.injector.wrap(open()) }
		return p
	}
	return f
}

// faultInjector decides which calls fail.
type faultInjector struct {
	mu       sync.Mutex
	rng      *rand.Rand
	injected atomic.Int64 // number of injected failures
}

// maybeFail randomly returns ErrInjected. It never does if ctx is done, because the call then fails
// anyway.
func (i *faultInjector) maybeFail(ctx context.Context) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if ctx.Err() != nil || i.rng.IntN(100) >= failPercent {
		return nil
	}
	i.injected.Add(1)
	return ErrInjected
}

// coin returns a random boolean.
func (i *faultInjector) coin() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.rng.IntN(2) == 0
}

// wrap returns an instance that injects failures into calls to inner.
func (i *faultInjector) wrap(inner Instance) Instance {
	x := failingInstance{faultInjector: i, inner: inner}
	var out Instance
	if inner.Locker != nil && inner.Storage != nil {
		out.Locker, out.Storage = failingStore{x}, failingStore{x}
	}
	if inner.Activator != nil {
		out.Activator = failingActivator{x}
	}
	return out
}

type failingInstance struct {
	*faultInjector
	inner Instance
}

type failingStore struct{ failingInstance }

// TryAcquire implements [placement.Locker].
func (f failingStore) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	if err := f.maybeFail(ctx); err != nil {
		return placement.SpawnLock{}, err
	}
	return f.inner.TryAcquire(ctx, id)
}

// Release implements [placement.Locker].
func (f failingStore) Release(ctx context.Context, l placement.SpawnLock) error {
	if err := f.maybeFail(ctx); err != nil {
		return err
	}
	return f.inner.Release(ctx, l)
}

// Load implements [placement.Storage].
func (f failingStore) Load(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	if err := f.maybeFail(ctx); err != nil {
		return placement.StoredActivation{}, false, err
	}
	return f.inner.Load(ctx, id)
}

// Wait implements [placement.Storage].
func (f failingStore) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	if err := f.maybeFail(ctx); err != nil {
		return placement.StoredActivation{}, false, err
	}
	return f.inner.Wait(ctx, id)
}

// Store implements [placement.Storage].
func (f failingStore) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	err := f.maybeFail(ctx)
	if err == nil {
		return f.inner.Store(ctx, l, a)
	}
	if e := f.inner.Release(ctx, l); e != nil {
		return fmt.Errorf("%w: %w", err, e)
	}
	if f.coin() {
		return fmt.Errorf("%w: %w", err, placement.ErrLockNotFound)
	}
	return err
}

// Remove implements [placement.Storage].
func (f failingStore) Remove(ctx context.Context, id placement.Identity, a placement.StoredActivation) error {
	if err := f.maybeFail(ctx); err != nil {
		return err
	}
	return f.inner.Remove(ctx, id, a)
}

// RemoveMember implements [placement.Storage].
func (f failingStore) RemoveMember(ctx context.Context, member placement.MemberID) error {
	if err := f.maybeFail(ctx); err != nil {
		return err
	}
	return f.inner.RemoveMember(ctx, member)
}

type failingActivator struct{ failingInstance }

// Ensure implements [placement.Activator].
func (f failingActivator) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	if err := f.maybeFail(ctx); err != nil {
		return placement.Activated{}, err
	}
	return f.inner.Ensure(ctx, id)
}

// End implements [placement.Activator].
func (f failingActivator) End(ctx context.Context, a placement.Activated) error {
	if err := f.maybeFail(ctx); err != nil {
		return err
	}
	return f.inner.End(ctx, a)
}
