package placementtest

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/berth/berth/placement"
)

// concurrentStore is a Storage whose Wait finds nothing, but returns only after a Store has
// completed.
type concurrentStore struct {
	*Memory
	store func()
}

// Wait implements [placement.Storage].
func (s *concurrentStore) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	if store := s.store; store != nil {
		s.store = nil
		store()
		return placement.StoredActivation{}, false, nil
	}
	return s.Memory.Wait(ctx, id)
}

// Wait also finds the result of a Store that lost its lock to an injected failure, and then
// completed before Wait checked for Store calls in flight.
func TestRetrier_WaitSeesConcurrentStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, a := placement.Identity{Kind: "cart", Key: "1"}, placement.StoredActivation{Member: "member-1", Ref: "pid-1"}
		m := NewMemory(placement.SpawnLockStaleMax)
		inner := &concurrentStore{Memory: m}
		p := retrier{locks: map[placement.SpawnLock]*heldLock{}}
		x := p.wrap(Instance{Locker: m, Storage: inner})
		l, err := x.TryAcquire(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		inner.store = func() {
			if err := x.Store(t.Context(), l, a); err != nil {
				t.Error(err)
			}
		}
		if got, ok, err := x.Wait(t.Context(), id); err != nil || !ok || got != a {
			t.Errorf("Wait = %+v, %t, %v; want %+v", got, ok, err, a)
		}
	})
}
