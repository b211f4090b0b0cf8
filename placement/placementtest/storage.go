package placementtest

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// StorageCases returns the conformance cases for a Locker and a Storage. The first fourteen are
// those of Proto.Actor's suite, under the same names. The rest follow from the contracts.
func StorageCases() []Case {
	return append([]Case{
		newCase("GlobalLockActivatesOnceOnly", func(x *caseRun) { x.checkSingleGrant(x.Instance) }),
		newCase("GlobalLockActivatesOnceOnlyAcrossMultipleClients", func(x *caseRun) { x.checkSingleGrant(x.Instance, x.place.Open()) }),
		newCase("CannotTakeLockWhenAlreadyActivated", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.store(id, a)
			x.checkStored(x.Storage, id, a)
			_, err := x.TryAcquire(x.callContext(), id)
			x.checkErr("TryAcquire of an activated identity", err, placement.ErrNotGranted)
			x.checkStored(x.Storage, id, a)
		}),
		newCase("CanDeleteSpawnLocks", func(x *caseRun) {
			id := identity("1")
			first := x.acquire(id)
			x.checkErr("Release", x.Release(x.callContext(), first), nil)
			x.checkErr("Release again", x.Release(x.callContext(), first), nil)
			second := x.acquire(id)
			x.checkErr("Release of the first lock while the second is held", x.Release(x.callContext(), first), nil)
			_, err := x.TryAcquire(x.callContext(), id)
			x.checkErr("TryAcquire while the second lock is held", err, placement.ErrNotGranted)
			x.checkErr("Store with the second lock", x.Store(x.callContext(), second, stored("member-1", "pid-1")), nil)
		}),
		newCase("CanStoreActivation", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.checkNotStored(x.Storage, id)
			x.store(id, a)
			x.checkStored(x.Storage, id, a)
			x.checkStored(x.place.Open().Storage, id, a)
		}),
		newCase("CannotStoreOverExisting", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.store(id, a)
			err := x.Store(x.callContext(), placement.SpawnLock{ID: "someLockId", Identity: id}, stored("member-2", "pid-2"))
			x.checkErr("Store over an existing activation", err, placement.ErrLockNotFound)
			x.checkStored(x.Storage, id, a)
		}),
		newCase("CannotStoreWithoutLock", func(x *caseRun) {
			id := identity("1")
			err := x.Store(x.callContext(), placement.SpawnLock{ID: "not-a-lock", Identity: id}, stored("member-1", "pid-1"))
			x.checkErr("Store without a lock", err, placement.ErrLockNotFound)
			x.checkNotStored(x.Storage, id)
		}),
		newCase("CanRemoveActivation", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.store(id, a)
			x.checkErr("Remove", x.Remove(x.callContext(), id, a), nil)
			x.checkNotStored(x.Storage, id)
			x.checkErr("Remove again", x.Remove(x.callContext(), id, a), nil)
			x.store(id, stored("member-2", "pid-2"))
		}),
		newCase("DoesNotRemoveIfIdDoesNotMatch", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.store(id, a)
			x.checkErr("Remove of another reference", x.Remove(x.callContext(), id, stored("member-1", "pid-2")), nil)
			x.checkErr("Remove of another member", x.Remove(x.callContext(), id, stored("member-2", "pid-1")), nil)
			x.checkStored(x.Storage, id, a)
		}),
		newCase("CanRemoveByMember", func(x *caseRun) {
			id := identity("1")
			x.store(id, stored("member-1", "pid-1"))
			x.checkErr("RemoveMember", x.RemoveMember(x.callContext(), "member-1"), nil)
			x.checkNotStored(x.Storage, id)
			x.store(id, stored("member-2", "pid-2"))
		}),
		newCase("WillNotRemoveCurrentActivationByPrevMember", func(x *caseRun) {
			id, first, second := identity("1"), stored("member-1", "pid-1"), stored("member-2", "pid-2")
			x.store(id, first)
			x.checkErr("Remove", x.Remove(x.callContext(), id, first), nil)
			x.store(id, second)
			x.checkErr("RemoveMember of the previous member", x.RemoveMember(x.callContext(), "member-1"), nil)
			x.checkStored(x.Storage, id, second)
		}),
		newCase("CanRemoveMemberWithManyActivations", func(x *caseRun) { x.checkRemoveMany(200, 10*time.Second) }),
		newCase("CanWaitForActivation", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			l := x.acquire(id)
			done := make(chan error, 1)
			go func() {
				time.Sleep(500 * time.Millisecond)
				done <- x.Store(x.callContext(), l, a)
			}()
			begin := time.Now()
			got, ok, err := x.place.Open().Wait(x.callContext(), id)
			if took := time.Since(begin); err != nil || !ok || got != a || took > 5*time.Second {
				x.Errorf("Wait = %+v, %t, %v after %v; want %+v", got, ok, err, took, a)
			}
			x.checkErr("Store", <-done, nil)
		}),
		newCase("RemovesLockIfStale", func(x *caseRun) {
			id := identity("1")
			x.acquire(id)
			begin := time.Now()
			a, ok, err := x.Wait(x.callContext(), id)
			if took := time.Since(begin); err != nil || ok || took > placement.SpawnLockStaleMax {
				x.Errorf("Wait for an unused lock = %+v, %t, %v after %v; want nothing, within %v",
					a, ok, err, took, placement.SpawnLockStaleMax)
			}
			x.acquire(id)
		}),
	}, contractStorageCases()...)
}

// checkSingleGrant makes ten concurrent TryAcquire calls per instance, and checks that exactly one
// succeeds.
func (x *caseRun) checkSingleGrant(instances ...Instance) {
	x.Helper()
	id := identity("1")
	var mu sync.Mutex
	var granted []placement.SpawnLock
	var all sync.WaitGroup
	for _, i := range instances {
		for range 10 {
			all.Go(func() {
				l, err := i.TryAcquire(x.callContext(), id)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					granted = append(granted, l)
				} else if !errors.Is(err, placement.ErrNotGranted) {
					x.Errorf("TryAcquire: %v; want a lock or %v", err, placement.ErrNotGranted)
				}
			})
		}
	}
	all.Wait()
	if len(granted) != 1 || granted[0].Identity != id {
		x.Errorf("%d concurrent calls were granted %+v; want one lock, for %v", 10*len(instances), granted, id)
	}
}

// checkRemoveMany checks that RemoveMember removes n activations within limit, and keeps those of
// another member.
func (x *caseRun) checkRemoveMany(n int, limit time.Duration) {
	x.Helper()
	other := stored("member-2", "pid-other")
	x.store(identity("other"), other)
	var all sync.WaitGroup
	slots := make(chan struct{}, 20)
	for i := range n {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			id := identity(fmt.Sprint(i))
			l, err := x.TryAcquire(x.callContext(), id)
			if err == nil {
				err = x.Store(x.callContext(), l, stored("member-1", fmt.Sprint("pid-", i)))
			}
			x.checkErr(fmt.Sprintf("store of %v", id), err, nil)
		})
	}
	all.Wait()
	x.checkStored(x.Storage, identity("0"), stored("member-1", "pid-0"))
	begin := time.Now()
	x.checkErr("RemoveMember", x.RemoveMember(x.callContext(), "member-1"), nil)
	if took := time.Since(begin); took > limit {
		x.Errorf("RemoveMember took %v for %d activations; want %v", took, n, limit)
	}
	for i := range n {
		x.checkNotStored(x.Storage, identity(fmt.Sprint(i)))
	}
	x.checkStored(x.Storage, identity("other"), other)
}
