package placementtest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

// broken lists implementations with one bug each, and the case that must detect it. Other cases may
// detect it too.
var broken = []struct {
	name, detectedBy string
	open             func(m *Memory) Instance
}{
	{"a lock is granted to every caller", "GlobalLockActivatesOnceOnly", func(m *Memory) Instance { return storing(grantsEveryLock{m}) }},
	{"each client has locks of its own", "GlobalLockActivatesOnceOnlyAcrossMultipleClients", func(m *Memory) Instance {
		own := NewMemory(m.stale)
		return Instance{Locker: own, Storage: m}
	}},
	{"an activated identity can be locked", "CannotTakeLockWhenAlreadyActivated", func(m *Memory) Instance { return storing(locksActivated{m}) }},
	{"Release does nothing", "CanDeleteSpawnLocks", func(m *Memory) Instance { return storing(releasesNothing{m}) }},
	{"Store stores nothing", "CanStoreActivation", func(m *Memory) Instance { return storing(storesNothing{m}) }},
	{"Store overwrites an activation", "CannotStoreOverExisting", func(m *Memory) Instance { return storing(overwrites{m}) }},
	{"Store ignores the lock", "CannotStoreWithoutLock", func(m *Memory) Instance { return storing(storesAnything{m}) }},
	{"Remove removes nothing", "CanRemoveActivation", func(m *Memory) Instance { return storing(removesNothing{m}) }},
	{"Remove compares only the identity", "DoesNotRemoveIfIdDoesNotMatch", func(m *Memory) Instance { return storing(removesAnything{m}) }},
	{"RemoveMember removes nothing", "CanRemoveByMember", func(m *Memory) Instance { return storing(removesNoMember{m}) }},
	{"RemoveMember uses the first owner", "WillNotRemoveCurrentActivationByPrevMember", func(m *Memory) Instance { return storing(newFirstOwners(m)) }},
	{"RemoveMember removes a page", "CanRemoveMemberWithManyActivations", func(m *Memory) Instance { return storing(removesAPage{m}) }},
	{"Wait does not wait", "CanWaitForActivation", func(m *Memory) Instance { return storing(neverWaits{m}) }},
	{"locks never expire", "RemovesLockIfStale", func(m *Memory) Instance { return storing(keepsLocks{m}) }},
	{"Store requires a known member", "MembersExistByBeingNamed", func(m *Memory) Instance { return storing(newForgetful(m)) }},
	{"members have locks of their own", "ConcurrentActivationsOnSameIdWorks", func(m *Memory) Instance { return Instance{Locker: NewMemory(m.stale), Storage: storesAnything{m}} }},
	{"members have stores of their own", "HandlesLosingANode", func(m *Memory) Instance { return storing(NewMemory(m.stale)) }},
	{"Release of a used lock fails", "LockIsUsedOnce", func(m *Memory) Instance { return storing(refusesUsed{m}) }},
	{"lock IDs must be numbers", "LockIDsAreOpaque", func(m *Memory) Instance { return storing(parsesLocks{m}) }},
	{"a lock is used twice", "LockIsUsedOnce", func(m *Memory) Instance { return storing(repeatsStores{m}) }},
	{"concurrent Stores all succeed", "StoresAtOnceOneIsDone", func(m *Memory) Instance { return storing(checksThenStores{m}) }},
	{"Release deletes the activation", "StoreAndReleaseAtOnceOneIsDone", func(m *Memory) Instance { return storing(releasesStored{m}) }},
	{"a stale lock can be used", "StaleLockIsNotFound", func(m *Memory) Instance { return storing(storesStale{m}) }},
	{"a member that was removed stores", "RemovedMemberIsBarred", func(m *Memory) Instance { return storing(neverBars{m}) }},
	{"RemoveMember bars the member too late", "NothingIsStoredAfterRemoveMember", func(m *Memory) Instance { return storing(barsLater{m}) }},
	{"Wait sleeps until the lock is stale", "WaitEndsWithTheLock", func(m *Memory) Instance { return storing(waitsLong{m}) }},
	{"waiters are woken one at a time", "WaitersAreToldAllTogether", func(m *Memory) Instance { return storing(&waitsSerially{Memory: m}) }},
	{"contexts are ignored", "CallsEndWithTheirContext", func(m *Memory) Instance { return storing(noContext{m}) }},
	{"identities are not validated", "BadArgumentsAreRefused", func(m *Memory) Instance { return storing(anyIdentity{m}) }},
	{"identities are compared by prefix", "IdentitiesAreApart", func(m *Memory) Instance { return storing(mixesKeys{m}) }},
	{"an activation is started twice", "EnsureFindsWhatIsThere", func(m *Memory) Instance { return Instance{Activator: startsTwice{m}} }},
	{"each client activates by itself", "EnsuredAtOnceIsActivatedOnce", func(m *Memory) Instance {
		own := NewMemory(m.stale)
		own.hosts = m.hosts
		return Instance{Activator: &ownActivations{own: own, shared: m}}
	}},
	{"reasons are not reported", "NextCandidateIsAskedAndReasonsAreTold", func(m *Memory) Instance { return Instance{Activator: noReasons{m}} }},
	{"End compares only the identity", "EndIsConditional", func(m *Memory) Instance { return Instance{Activator: endsAnything{m}} }},
}

// storing returns an Instance that uses one value as both Locker and Storage.
func storing[T interface {
	placement.Locker
	placement.Storage
}](x T) Instance {
	return Instance{Locker: x, Storage: x}
}

// Each bug is detected by its designated case.
func TestCases_DetectBugs(t *testing.T) {
	for _, b := range broken {
		t.Run(b.name, func(t *testing.T) {
			cases := slices.Concat(StorageCases(), ActivatorCases(), ClusterCases())
			i := slices.IndexFunc(cases, func(c Case) bool { return c.Name == b.detectedBy })
			if i < 0 {
				t.Fatalf("there is no case %s", b.detectedBy)
			}
			synctest.Test(t, func(t *testing.T) {
				r := &recorder{TB: t}
				r.run(cases[i], Factory{New: func(testing.TB) Place {
					m := NewMemory(5 * time.Second)
					return Place{Open: func() Instance { return b.open(m) }, Host: m.Host}
				}})
				if len(r.failures) == 0 {
					t.Errorf("%s passed, want it to detect the bug", b.detectedBy)
				}
				t.Logf("%s: %q", b.detectedBy, r.failures)
			})
		})
	}
}

// Each case fails for at least one broken implementation.
func TestCases_EachCanFail(t *testing.T) {
	nothing := Factory{New: func(testing.TB) Place {
		return Place{Open: func() Instance { return Instance{noop{}, noop{}, noop{}} }, Host: func(placement.MemberID, map[string]func(placement.Identity) error) {}}
	}}
	nothing.Resolver = func(placement.Locker, placement.Storage, *Hosts) placement.Activator { return noop{} }
	for _, c := range slices.Concat(StorageCases(), ActivatorCases(), ClusterCases()) {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			r.run(c, nothing)
			if len(r.failures) == 0 {
				t.Errorf("%s passed with an implementation that does nothing, want a failure", c.Name)
			}
		})
	}
}

// recorder is a testing.TB that records failures instead of failing the test.
type recorder struct {
	testing.TB
	mu       sync.Mutex
	failures []string
	cleanups []func()
}

func (r *recorder) run(c Case, f Factory) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.Run(r, f)
	}()
	<-done
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
}

func (r *recorder) Helper() {}

func (r *recorder) Cleanup(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, f)
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// The broken implementations.

type grantsEveryLock struct{ *Memory }

func (m grantsEveryLock) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	m.mu.Lock()
	delete(m.locks, id)
	m.mu.Unlock()
	return m.Memory.TryAcquire(ctx, id)
}

type locksActivated struct{ *Memory }

func (m locksActivated) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	if _, ok, _ := m.Load(ctx, id); ok {
		return placement.SpawnLock{ID: "again", Identity: id}, nil
	}
	return m.Memory.TryAcquire(ctx, id)
}

type refusesUsed struct{ *Memory }

func (m refusesUsed) Release(ctx context.Context, l placement.SpawnLock) error {
	if _, ok, _ := m.Load(ctx, l.Identity); ok {
		return errors.New("the lock is used")
	}
	return m.Memory.Release(ctx, l)
}

type releasesNothing struct{ *Memory }

func (m releasesNothing) Release(context.Context, placement.SpawnLock) error { return nil }

type storesNothing struct{ *Memory }

func (m storesNothing) Store(context.Context, placement.SpawnLock, placement.StoredActivation) error {
	return nil
}

type overwrites struct{ *Memory }

func (m overwrites) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	m.mu.Lock()
	if _, ok := m.stored[l.Identity]; ok {
		m.stored[l.Identity] = a
	}
	m.mu.Unlock()
	return m.Memory.Store(ctx, l, a)
}

type storesAnything struct{ *Memory }

func (m storesAnything) Store(_ context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stored[l.Identity] = a
	return nil
}

type removesNothing struct{ *Memory }

func (m removesNothing) Remove(context.Context, placement.Identity, placement.StoredActivation) error {
	return nil
}

type removesAnything struct{ *Memory }

func (m removesAnything) Remove(ctx context.Context, id placement.Identity, _ placement.StoredActivation) error {
	a, _, _ := m.Load(ctx, id)
	return m.Memory.Remove(ctx, id, a)
}

type removesNoMember struct{ *Memory }

func (m removesNoMember) RemoveMember(context.Context, placement.MemberID) error { return nil }

type firstOwners struct {
	*Memory
	first map[placement.Identity]placement.MemberID
}

func newFirstOwners(m *Memory) firstOwners {
	return firstOwners{m, map[placement.Identity]placement.MemberID{}}
}

func (m firstOwners) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	if m.first[l.Identity] == "" {
		m.first[l.Identity] = a.Member
	}
	return m.Memory.Store(ctx, l, a)
}

func (m firstOwners) RemoveMember(_ context.Context, member placement.MemberID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, owner := range m.first {
		if owner == member {
			delete(m.stored, id)
		}
	}
	return nil
}

type removesAPage struct{ *Memory }

func (m removesAPage) RemoveMember(_ context.Context, member placement.MemberID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for id, a := range m.stored {
		if a.Member == member && n < 100 {
			delete(m.stored, id)
			n++
		}
	}
	return nil
}

type neverWaits struct{ *Memory }

func (m neverWaits) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	return m.Load(ctx, id)
}

type keepsLocks struct{ *Memory }

func (m keepsLocks) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	l, err := m.Memory.TryAcquire(ctx, id)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.locks[id] = memoryLock{l.ID, time.Now().Add(time.Hour)}
	}
	return l, err
}

// forgetful drops the activations of members that have been idle for a while.
type forgetful struct {
	*Memory
	at map[placement.Identity]time.Time
}

func newForgetful(m *Memory) forgetful { return forgetful{m, map[placement.Identity]time.Time{}} }

func (m forgetful) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	m.at[l.Identity] = time.Now()
	return m.Memory.Store(ctx, l, a)
}

func (m forgetful) Load(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	if time.Since(m.at[id]) > m.stale {
		return placement.StoredActivation{}, false, nil
	}
	return m.Memory.Load(ctx, id)
}

type parsesLocks struct{ *Memory }

func (m parsesLocks) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	if strings.Trim(l.ID, "0123456789") != "" {
		return errors.New("a lock is a number")
	}
	return m.Memory.Store(ctx, l, a)
}

type repeatsStores struct{ *Memory }

func (m repeatsStores) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	if got, ok, _ := m.Load(ctx, l.Identity); ok && got == a {
		return nil
	}
	return m.Memory.Store(ctx, l, a)
}

type checksThenStores struct{ *Memory }

func (m checksThenStores) Store(_ context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	m.mu.Lock()
	holds := m.holdsLocked(l)
	m.mu.Unlock()
	if !holds {
		return placement.ErrLockNotFound
	}
	time.Sleep(time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stored[l.Identity] = a
	delete(m.locks, l.Identity)
	return nil
}

type releasesStored struct{ *Memory }

func (m releasesStored) Release(ctx context.Context, l placement.SpawnLock) error {
	time.Sleep(time.Millisecond) // let Store return first
	m.mu.Lock()
	delete(m.stored, l.Identity)
	m.mu.Unlock()
	return m.Memory.Release(ctx, l)
}

type storesStale struct{ *Memory }

func (m storesStale) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	m.mu.Lock()
	if s := m.locks[l.Identity]; s.id == l.ID {
		m.locks[l.Identity] = memoryLock{l.ID, time.Now().Add(time.Hour)}
	}
	m.mu.Unlock()
	return m.Memory.Store(ctx, l, a)
}

type neverBars struct{ *Memory }

func (m neverBars) RemoveMember(ctx context.Context, member placement.MemberID) error {
	err := m.Memory.RemoveMember(ctx, member)
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.barred)
	return err
}

type barsLater struct{ *Memory }

func (m barsLater) RemoveMember(ctx context.Context, member placement.MemberID) error {
	err := m.Memory.RemoveMember(ctx, member)
	m.mu.Lock()
	delete(m.barred, member)
	m.mu.Unlock()
	time.Sleep(time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.barred[member] = true
	return err
}

type waitsLong struct{ *Memory }

func (m waitsLong) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	time.Sleep(m.stale)
	return m.Memory.Wait(ctx, id)
}

type waitsSerially struct {
	*Memory
	turn atomicTurn
}

type atomicTurn struct {
	sync.Mutex
	n time.Duration
}

func (m *waitsSerially) Wait(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	a, ok, err := m.Memory.Wait(ctx, id)
	m.turn.Lock()
	m.turn.n++
	turn := m.turn.n
	m.turn.Unlock()
	time.Sleep(turn * time.Second)
	return a, ok, err
}

type noContext struct{ *Memory }

func (m noContext) Store(_ context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	return m.Memory.Store(context.Background(), l, a)
}

type anyIdentity struct{ *Memory }

func (m anyIdentity) Load(ctx context.Context, id placement.Identity) (placement.StoredActivation, bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, ok := m.stored[id]
	return a, ok, nil
}

type mixesKeys struct{ *Memory }

func (m mixesKeys) Remove(_ context.Context, id placement.Identity, _ placement.StoredActivation) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for other := range m.stored {
		if strings.HasPrefix(other.String(), id.String()) {
			delete(m.stored, other)
		}
	}
	return nil
}

type startsTwice struct{ *Memory }

func (m startsTwice) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	m.mu.Lock()
	delete(m.active, id)
	m.mu.Unlock()
	return m.Memory.Ensure(ctx, id)
}

type ownActivations struct{ own, shared *Memory }

func (m *ownActivations) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	m.shared.mu.Lock()
	hosts := slices.Clone(m.shared.hosts)
	m.shared.mu.Unlock()
	m.own.mu.Lock()
	m.own.hosts = hosts
	m.own.mu.Unlock()
	return m.own.Ensure(ctx, id)
}

func (m *ownActivations) End(ctx context.Context, a placement.Activated) error {
	return m.own.End(ctx, a)
}

type noReasons struct{ *Memory }

func (m noReasons) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	a, err := m.Memory.Ensure(ctx, id)
	if errors.Is(err, placement.ErrNoHost) {
		err = placement.ErrNoHost
	}
	return a, err
}

type endsAnything struct{ *Memory }

func (m endsAnything) End(_ context.Context, a placement.Activated) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.active, a.Identity)
	return nil
}

// noop does nothing and reports success.
type noop struct{}

func (noop) TryAcquire(context.Context, placement.Identity) (placement.SpawnLock, error) {
	return placement.SpawnLock{}, nil
}
func (noop) Release(context.Context, placement.SpawnLock) error { return nil }
func (noop) Load(context.Context, placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	return a, ok, nil
}
func (noop) Wait(context.Context, placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	return a, ok, nil
}
func (noop) Store(context.Context, placement.SpawnLock, placement.StoredActivation) error {
	return nil
}
func (noop) Remove(context.Context, placement.Identity, placement.StoredActivation) error {
	return nil
}
func (noop) RemoveMember(context.Context, placement.MemberID) error { return nil }
func (noop) Ensure(context.Context, placement.Identity) (placement.Activated, error) {
	return placement.Activated{}, nil
}
func (noop) End(context.Context, placement.Activated) error { return nil }
