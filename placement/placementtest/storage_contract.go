package placementtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// contractStorageCases returns the cases that follow from the contracts but are not in
// Proto.Actor's suite.
func contractStorageCases() []Case {
	return []Case{
		newCase("AcquireNeedsNoMember", func(x *caseRun) {
			x.acquire(identity("1")) // no member exists yet
			x.acquire(identity("2")) // locks are independent
		}),
		newCase("MembersExistByBeingNamed", func(x *caseRun) {
			id, a := identity("1"), stored("never-joined-0c9b4d52", "pid-1")
			x.store(id, a)
			time.Sleep(3 * placement.SpawnLockStaleMax) // much longer than any lock lasts
			x.checkStored(x.Storage, id, a)
			x.checkStored(x.place.Open().Storage, id, a)
			_, err := x.TryAcquire(x.callContext(), id)
			x.checkErr("TryAcquire of an activated identity", err, placement.ErrNotGranted)
		}),
		newCase("LockIDsAreOpaque", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			l := x.acquire(id)
			wrongIDs := []string{
				"", "0", "1.2", l.ID + "0", "0" + l.ID, strings.ToUpper(l.ID) + "x",
				"\x00\xff", strings.Repeat("9", 4000), "-1.-1",
			}
			for _, text := range wrongIDs {
				no := placement.SpawnLock{ID: text, Identity: id}
				x.checkErr(fmt.Sprintf("Store with lock %.20q", text), x.Store(x.callContext(), no, a), placement.ErrLockNotFound)
				x.checkErr(fmt.Sprintf("Release of lock %.20q", text), x.Release(x.callContext(), no), nil)
			}
			other := placement.SpawnLock{ID: l.ID, Identity: identity("2")}
			x.checkErr("Store with the lock of another identity", x.Store(x.callContext(), other, a), placement.ErrLockNotFound)
			x.checkErr("Release of the lock of another identity", x.Release(x.callContext(), other), nil)
			x.checkNotStored(x.Storage, identity("2"))
			x.checkErr("Store with the lock", x.place.Open().Store(x.callContext(), l, a), nil) // by another process
			x.checkStored(x.Storage, id, a)
		}),
		newCase("LockIsUsedOnce", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			l := x.store(id, a)
			x.checkErr("Store again", x.Store(x.callContext(), l, a), placement.ErrLockNotFound)
			x.checkErr("Store of a different activation",
				x.Store(x.callContext(), l, stored("member-2", "pid-2")), placement.ErrLockNotFound)
			x.checkStored(x.Storage, id, a)
			x.checkErr("Release of a lock that was used", x.Release(x.callContext(), l), nil)
			x.checkStored(x.Storage, id, a)
			x.checkErr("Remove", x.Remove(x.callContext(), id, a), nil)
			x.checkErr("Store with the lock of a removed activation", x.Store(x.callContext(), l, a), placement.ErrLockNotFound)
			x.checkNotStored(x.Storage, id)
		}),
		newCase("StoresAtOnceOneIsDone", func(x *caseRun) { x.checkConcurrentStores(5) }),
		newCase("StoreAndReleaseAtOnceOneIsDone", func(x *caseRun) { x.checkStoreRacingRelease(10) }),
		newCase("StaleLockIsNotFound", func(x *caseRun) {
			id := identity("1")
			l := x.acquire(id)
			time.Sleep(placement.SpawnLockStaleMax)
			x.checkErr("Store with an expired lock", x.Store(x.callContext(), l, stored("member-1", "pid-1")), placement.ErrLockNotFound)
			x.checkErr("Release of an expired lock", x.Release(x.callContext(), l), nil)
			x.checkNotStored(x.Storage, id)
			next := x.acquire(id)
			x.checkErr("Store with the previous lock", x.Store(x.callContext(), l, stored("member-1", "pid-1")), placement.ErrLockNotFound)
			x.checkErr("Store with the current lock", x.Store(x.callContext(), next, stored("member-2", "pid-2")), nil)
		}),
		newCase("RemovedMemberIsBarred", func(x *caseRun) {
			x.checkErr("RemoveMember of an unknown member", x.RemoveMember(x.callContext(), "member-1"), nil)
			id, other := identity("1"), stored("member-10", "pid-2")
			l := x.acquire(id)
			x.checkErr("Store for a member that was removed",
				x.Store(x.callContext(), l, stored("member-1", "pid-1")), placement.ErrMemberBarred)
			x.checkNotStored(x.Storage, id)
			x.checkErr("Store for another member with the same lock", x.place.Open().Store(x.callContext(), l, other), nil)
			x.checkErr("RemoveMember again", x.place.Open().RemoveMember(x.callContext(), "member-1"), nil)
			x.checkStored(x.Storage, id, other)
		}),
		newCase("NothingIsStoredAfterRemoveMember", func(x *caseRun) { x.checkRemoveRacingStores(20) }),
		newCase("WaitEndsWithTheLock", func(x *caseRun) {
			id := identity("1")
			l := x.acquire(id)
			done := make(chan error, 1)
			go func() {
				time.Sleep(200 * time.Millisecond)
				done <- x.Release(x.callContext(), l)
			}()
			begin := time.Now()
			a, ok, err := x.place.Open().Wait(x.callContext(), id)
			if took := time.Since(begin); err != nil || ok || took > time.Second {
				x.Errorf("Wait for a released lock = %+v, %t, %v after %v; want nothing, immediately", a, ok, err, took)
			}
			x.checkErr("Release", <-done, nil)
			if a, ok, err := x.Wait(x.callContext(), id); err != nil || ok {
				x.Errorf("Wait without a lock or an activation = %+v, %t, %v", a, ok, err)
			}
			x.acquire(id) // Wait leaves no lock held
		}),
		newCase("WaitersAreToldAllTogether", func(x *caseRun) { x.checkWaiters(10) }),
		newCase("WaitFindsWhatIsThere", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			x.store(id, a)
			if got, ok, err := x.Wait(x.callContext(), id); err != nil || !ok || got != a {
				x.Errorf("Wait = %+v, %t, %v; want %+v", got, ok, err, a)
			}
		}),
		newCase("CallsEndWithTheirContext", func(x *caseRun) {
			id, a := identity("1"), stored("member-1", "pid-1")
			l := x.acquire(id)
			soon, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
			defer cancel()
			begin := time.Now()
			_, _, err := x.Wait(soon, id)
			if took := time.Since(begin); !errors.Is(err, context.DeadlineExceeded) || took > 2*time.Second {
				x.Errorf("Wait with a deadline: %v after %v", err, took)
			}
			over, cancel := context.WithCancel(context.Background())
			cancel()
			x.checkErr("Store", x.Store(over, l, a), context.Canceled)
			x.checkErr("Remove", x.Remove(over, id, a), context.Canceled)
			x.checkErr("RemoveMember", x.RemoveMember(over, a.Member), context.Canceled)
			x.checkErr("Release", x.Release(over, l), context.Canceled)
			_, err = x.TryAcquire(over, identity("2"))
			x.checkErr("TryAcquire", err, context.Canceled)
			_, _, err = x.Load(over, id)
			x.checkErr("Load", err, context.Canceled)
			x.checkErr("Store after the canceled calls", x.Store(x.callContext(), l, a), nil)
		}),
		newCase("BadArgumentsAreRefused", func(x *caseRun) {
			id := identity("1")
			l := x.acquire(id)
			for _, bad := range []placement.Identity{
				{},
				{Kind: "cart"},
				{Kind: "a b", Key: "1"},
				{Kind: "cart", Key: strings.Repeat("k", placement.KeyBytesMax+1)},
			} {
				_, err := x.TryAcquire(x.callContext(), bad)
				checkErrType[*placement.IdentityError](x, "TryAcquire", err)
				_, _, err = x.Load(x.callContext(), bad)
				checkErrType[*placement.IdentityError](x, "Load", err)
				_, _, err = x.Wait(x.callContext(), bad)
				checkErrType[*placement.IdentityError](x, "Wait", err)
			}
			for _, bad := range []placement.StoredActivation{
				{Ref: "p"},
				{Member: "m"},
				{Member: "m/n", Ref: "p"},
				{Member: "m", Ref: "a\nb"},
				{Member: "m", Ref: strings.Repeat("p", placement.RefBytesMax+1)},
			} {
				checkErrType[*placement.MemberError](x, "Store", x.Store(x.callContext(), l, bad))
			}
			checkErrType[*placement.MemberError](x, "RemoveMember", x.RemoveMember(x.callContext(), ""))
			x.checkErr("Store with the lock afterwards",
				x.Store(x.callContext(), l, stored("m", strings.Repeat("p", placement.RefBytesMax))), nil)
			longest := placement.Identity{
				Kind: strings.Repeat("k", placement.KindBytesMax),
				Key:  strings.Repeat("é", placement.KeyBytesMax/2),
			}
			a := stored(placement.MemberID(strings.Repeat("m", placement.MemberIDBytesMax)), strings.Repeat("/", placement.RefBytesMax))
			x.store(longest, a)
			x.checkStored(x.Storage, longest, a)
		}),
		newCase("IdentitiesAreApart", func(x *caseRun) {
			ids := []placement.Identity{
				{Kind: "a", Key: "b"},
				{Kind: "a", Key: "b/c"},
				{Kind: "a", Key: "b/"},
				{Kind: "ab", Key: "c"},
				{Kind: "A", Key: "b"},
			}
			for i, id := range ids {
				x.store(id, stored("member-1", fmt.Sprint("pid-", i)))
			}
			x.checkErr("Remove", x.Remove(x.callContext(), ids[0], stored("member-1", "pid-0")), nil)
			x.checkNotStored(x.Storage, ids[0])
			for i, id := range ids[1:] {
				x.checkStored(x.Storage, id, stored("member-1", fmt.Sprint("pid-", i+1)))
			}
		}),
	}
}

// checkConcurrentStores has two instances use one lock concurrently, for different members. Exactly
// one must succeed, and its activation must be stored.
func (x *caseRun) checkConcurrentStores(rounds int) {
	x.Helper()
	instances := []Instance{x.Instance, x.place.Open()}
	for round := range rounds {
		id := identity(fmt.Sprint(round))
		l := x.acquire(id)
		name := func(i int) placement.MemberID { return placement.MemberID(fmt.Sprintf("member-%d-%d", round, i)) }
		as := []placement.StoredActivation{stored(name(0), "pid-0"), stored(name(1), "pid-1")}
		errs := make([]error, len(as))
		var all sync.WaitGroup
		for i := range as {
			all.Go(func() { errs[i] = instances[i].Store(x.callContext(), l, as[i]) })
		}
		all.Wait()
		won := 0
		if errs[0] != nil {
			won = 1
		}
		if errs[won] != nil || !errors.Is(errs[1-won], placement.ErrLockNotFound) {
			x.Fatalf("two concurrent Store calls: %v; want one success and one %v", errs, placement.ErrLockNotFound)
		}
		x.checkStored(x.Storage, id, as[won])
		x.checkErr("RemoveMember of the losing member", x.RemoveMember(x.callContext(), as[1-won].Member), nil)
		x.checkStored(x.Storage, id, as[won])
	}
}

// checkStoreRacingRelease has one instance use a lock while another releases it. Either Store
// succeeds and the activation remains, or it fails and nothing is stored.
func (x *caseRun) checkStoreRacingRelease(rounds int) {
	x.Helper()
	other := x.place.Open()
	for round := range rounds {
		id, a := identity(fmt.Sprint(round)), stored("member-1", "pid-1")
		l := x.acquire(id)
		var all sync.WaitGroup
		var err error
		all.Go(func() { err = x.Store(x.callContext(), l, a) })
		all.Go(func() { x.checkErr("Release", other.Release(x.callContext(), l), nil) })
		all.Wait()
		switch {
		case err == nil:
			x.checkStored(x.Storage, id, a)
		case errors.Is(err, placement.ErrLockNotFound):
			x.checkNotStored(x.Storage, id)
			x.acquire(id)
		default:
			x.Errorf("Store concurrent with Release: %v", err)
		}
	}
}

// checkRemoveRacingStores removes a member during n Store calls for it. Nothing may be stored once
// all calls have returned.
func (x *caseRun) checkRemoveRacingStores(n int) {
	x.Helper()
	other := x.place.Open()
	locks := make([]placement.SpawnLock, n)
	for i := range locks {
		locks[i] = x.acquire(identity(fmt.Sprint(i)))
	}
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond / 10)
			err := x.Store(x.callContext(), locks[i], stored("member-1", "pid-1"))
			if err != nil && !errors.Is(err, placement.ErrMemberBarred) && !errors.Is(err, placement.ErrLockNotFound) {
				x.Errorf("Store concurrent with RemoveMember: %v", err)
			}
		})
	}
	time.Sleep(time.Millisecond)
	x.checkErr("RemoveMember", other.RemoveMember(x.callContext(), "member-1"), nil)
	all.Wait()
	for i := range n {
		x.checkNotStored(x.Storage, identity(fmt.Sprint(i)))
	}
}

// checkWaiters checks that one Store promptly wakes n calls to Wait.
func (x *caseRun) checkWaiters(n int) {
	x.Helper()
	id, a := identity("1"), stored("member-1", "pid-1")
	l := x.acquire(id)
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			if got, ok, err := x.Wait(x.callContext(), id); err != nil || !ok || got != a {
				x.Errorf("Wait = %+v, %t, %v; want %+v", got, ok, err, a)
			}
		})
	}
	time.Sleep(200 * time.Millisecond)
	begin := time.Now()
	x.checkErr("Store", x.Store(x.callContext(), l, a), nil)
	all.Wait()
	if took := time.Since(begin); took > 3*time.Second {
		x.Errorf("%d waiters returned only after %v", n, took)
	}
}
