package placementtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// testCluster is a cluster of three members that share a store. Each has its own resolver.
type testCluster struct {
	*caseRun
	hosts           *Hosts
	newResolver     func(placement.Locker, placement.Storage, *Hosts) placement.Activator
	resolvers       []placement.Activator
	injectsFailures bool // the factory came from Failing
}

// newClusterCase returns a case that runs f on a testCluster. The case also fails if two
// activations of one identity are ever visible concurrently.
func newClusterCase(name string, f func(c *testCluster)) Case {
	return Case{Name: name, Run: func(t testing.TB, factory Factory) {
		t.Helper()
		place := factory.New(t)
		c := &testCluster{
			caseRun:         &caseRun{TB: t, place: place, Instance: place.Open()},
			hosts:           NewHosts(),
			newResolver:     factory.Resolver,
			injectsFailures: factory.injector != nil,
		}
		if c.injectsFailures { // the case's own calls must succeed
			c.Instance = (&retrier{locks: map[placement.SpawnLock]*heldLock{}}).wrap(c.Instance)
		}
		if c.newResolver == nil {
			c.newResolver = NewResolver
		}
		for i := range 3 {
			c.add(placement.MemberID(fmt.Sprint("member-", i+1)))
			i := place.Open()
			c.resolvers = append(c.resolvers, c.newResolver(i.Locker, i.Storage, c.hosts))
		}
		f(c)
		for _, twice := range c.hosts.Twice() {
			t.Errorf("%s", twice)
		}
	}}
}

// add adds a member that hosts carts and users.
func (c *testCluster) add(member placement.MemberID) {
	takes := func(placement.Identity) error { return nil }
	c.hosts.Add(member, map[string]func(placement.Identity) error{"cart": takes, "user": takes})
}

// kill kills a member and removes it from the store.
func (c *testCluster) kill(member placement.MemberID) {
	c.Helper()
	c.hosts.Kill(member)
	c.checkErr("RemoveMember", c.RemoveMember(c.callContext(), member), nil)
}

// ensureAll resolves all ids concurrently through each resolver listed in by. It checks that the
// resolvers agree, and returns the activations.
func (c *testCluster) ensureAll(ids []placement.Identity, by ...int) map[placement.Identity]placement.Activated {
	c.Helper()
	var mu sync.Mutex
	found := map[placement.Identity]placement.Activated{}
	var calls sync.WaitGroup
	for _, r := range by {
		for _, id := range ids {
			calls.Go(func() {
				a, err := c.resolvers[r].Ensure(c.callContext(), id)
				if err != nil {
					c.Errorf("Ensure(%v) through resolver %d: %v", id, r+1, err)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if before, ok := found[id]; ok && before != a {
					c.Errorf("Ensure(%v) returned both %+v and %+v", id, before, a)
				}
				found[id] = a
			})
		}
	}
	calls.Wait()
	for _, id := range ids {
		if acting, hidden := c.hosts.Of(id); acting != 1 || hidden != 0 {
			c.Errorf("%d visible activations of %v and %d hidden; want 1 and 0", acting, id, hidden)
		}
	}
	return found
}

func carts(n int) (ids []placement.Identity) {
	for i := range n {
		ids = append(ids, identity(fmt.Sprint(i)))
	}
	return ids
}

// ClusterCases returns the cases for members that resolve identities through a Locker and a
// Storage. They cover the cluster tests of Proto.Actor's suite, under the same names, and common
// resolver bugs. They test the store and the resolver together. With [Failing], the resolver's
// calls fail.
func ClusterCases() []Case {
	return []Case{
		newClusterCase("CanSpawnASingleVirtualActor", func(c *testCluster) { c.ensureAll(carts(1), 0) }),
		newClusterCase("ConcurrentActivationsOnSameIdWorks", func(c *testCluster) {
			c.ensureAll([]placement.Identity{identity("1")}, 0, 1, 2, 0, 1, 2, 0, 1, 2, 0)
		}),
		newClusterCase("CanSpawnVirtualActorsSequentially", func(c *testCluster) {
			for _, id := range carts(10) {
				c.ensureAll([]placement.Identity{id}, 0)
			}
		}),
		newClusterCase("CanSpawnVirtualActorsConcurrently", func(c *testCluster) { c.ensureAll(carts(10), 0) }),
		newClusterCase("CanSpawnVirtualActorsConcurrentlyOnAllNodes", func(c *testCluster) { c.ensureAll(carts(10), 0, 1, 2) }),
		newClusterCase("CanSpawnMultipleKindsWithSameIdentityConcurrently", func(c *testCluster) {
			var ids []placement.Identity
			for _, id := range carts(10) {
				ids = append(ids, id, placement.Identity{Kind: "user", Key: id.Key})
			}
			if found := c.ensureAll(ids, 0, 1); len(found) != 20 {
				c.Errorf("%d activations of 20 identities", len(found))
			}
		}),
		newClusterCase("CanRespawnVirtualActors", func(c *testCluster) {
			first := c.ensureAll(carts(10), 0)
			for _, a := range first {
				for try := 0; ; try++ {
					err := c.resolvers[1].End(c.callContext(), a)
					if err == nil {
						break
					}
					if !errors.Is(err, ErrInjected) || try == 100 {
						c.Fatalf("End(%+v): %v", a, err)
					}
				}
			}
			for id, a := range c.ensureAll(carts(10), 2) {
				if a.Epoch <= first[id].Epoch {
					c.Errorf("%v is now %+v, was %+v", id, a, first[id])
				}
			}
		}),
		newClusterCase("HandlesLosingANode", func(c *testCluster) {
			first := c.ensureAll(carts(10), 0)
			c.kill("member-1")
			for id, a := range c.ensureAll(carts(10), 1, 2) {
				if was := first[id]; a.Member == "member-1" || (was.Member != "member-1" && a != was) {
					c.Errorf("%v is now %+v, was %+v", id, a, was)
				}
			}
		}),
		newClusterCase("HandlesLosingANodeWhileProcessing", func(c *testCluster) { c.loseWhileProcessing() }),

		newClusterCase("FailedStoreIsNoActivation", func(c *testCluster) { c.failedStore() }),
		newClusterCase("WhoIsGoneIsNotAdopted", func(c *testCluster) {
			a := c.ensureWith(c.resolvers[0], identity("1"))
			c.hosts.Kill(a.Member) // without removing it from the store
			if again := c.ensureWith(c.resolvers[1], identity("1")); again.Member == a.Member {
				c.Errorf("resolved to the dead member %s", again.Member)
			}
		}),
		newClusterCase("OwnerIsAsked", func(c *testCluster) {
			a := c.ensureWith(c.resolvers[0], identity("1"))
			c.hosts.Stop(a.Member, fmt.Sprint("pid-", uint64(a.Epoch))) // without removing it from the store
			if again := c.ensureWith(c.resolvers[1], identity("1")); again == a {
				c.Errorf("resolved to %+v, which its member does not run", again)
			}
		}),
		newClusterCase("FailedReleaseDropsNothing", func(c *testCluster) {
			i := c.place.Open()
			r := c.newResolver(releaseErrorLocker{i.Locker}, i.Storage, c.hosts)
			a := c.ensureWith(r, identity("1"))
			if n, _ := c.hosts.Of(identity("1")); n != 1 || !c.hosts.Runs(a.Member, a.Identity, fmt.Sprint("pid-", uint64(a.Epoch))) {
				c.Errorf("%d visible activations; Ensure returned %+v", n, a)
			}
			_, err := r.Ensure(c.callContext(), placement.Identity{Kind: "room", Key: "1"})
			c.checkErr("Ensure of a kind that no member hosts", err, placement.ErrNoHost)
			if err != nil && !strings.Contains(err.Error(), "member-2 does not host the kind") {
				c.Errorf("the error lacks the members' reasons: %v", err)
			}
		}),
		newClusterCase("WhoAsksAtOnceSharesALock", func(c *testCluster) {
			i := c.place.Open()
			counted := &countingLocker{Locker: i.Locker}
			r := c.newResolver(counted, slowStore{i.Storage}, c.hosts)
			var calls sync.WaitGroup
			for range 10 {
				calls.Go(func() { c.ensureWith(r, identity("1")) })
			}
			calls.Wait()
			// Injected failures cause retries, but never concurrent ones.
			if counted.maxInFlight != 1 || (counted.total > 1 && !c.injectsFailures) {
				c.Errorf("10 concurrent calls to one resolver made %d TryAcquire calls, %d of them concurrently",
					counted.total, counted.maxInFlight)
			}
		}),
	}
}

// ensureWith resolves id through r, and fails the test on error.
func (c *testCluster) ensureWith(r placement.Activator, id placement.Identity) placement.Activated {
	c.Helper()
	a, err := r.Ensure(c.callContext(), id)
	if err != nil {
		c.Errorf("Ensure(%v): %v", id, err)
	}
	return a
}

// loseWhileProcessing kills a member while all identities are being resolved continuously.
func (c *testCluster) loseWhileProcessing() {
	c.Helper()
	ids := carts(10)
	stop, end := context.WithCancel(context.Background())
	var calls sync.WaitGroup
	for n, r := range c.resolvers {
		calls.Go(func() {
			for i := n; stop.Err() == nil; i++ {
				if _, err := r.Ensure(c.callContext(), ids[i%len(ids)]); err != nil {
					c.Errorf("Ensure(%v): %v", ids[i%len(ids)], err)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	time.Sleep(50 * time.Millisecond)
	c.kill("member-1")
	time.Sleep(50 * time.Millisecond)
	end()
	calls.Wait()
	for id, a := range c.ensureAll(ids, 0, 1, 2) {
		if a.Member == "member-1" {
			c.Errorf("%v is on a dead member", id)
		}
	}
}

// failedStore checks that, while every Store fails, Ensure fails and leaves no activation running.
func (c *testCluster) failedStore() {
	c.Helper()
	i := c.place.Open()
	r := c.newResolver(i.Locker, storeErrorStorage{i.Storage}, c.hosts)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	a, err := r.Ensure(ctx, identity("1"))
	if acting, hidden := c.hosts.Of(identity("1")); err == nil || acting != 0 || hidden != 0 {
		c.Errorf("Ensure with a failing Store = %+v, %v; %d visible activations, %d hidden", a, err, acting, hidden)
	}
	if _, ok, err := c.Load(c.callContext(), identity("1")); err != nil || ok {
		c.Errorf("Load = %t, %v", ok, err)
	}
	if c.hosts.Begun() == 0 {
		c.Errorf("no activation was started, so the case tested nothing")
	}
	time.Sleep(placement.SpawnLockStaleMax) // let the lock expire if it was not released
	c.ensureAll([]placement.Identity{identity("1")}, 0)
}

// storeErrorStorage fails every Store without storing anything.
type storeErrorStorage struct{ placement.Storage }

func (storeErrorStorage) Store(context.Context, placement.SpawnLock, placement.StoredActivation) error {
	return errors.New("the disk is full")
}

// releaseErrorLocker fails every Release.
type releaseErrorLocker struct{ placement.Locker }

func (releaseErrorLocker) Release(context.Context, placement.SpawnLock) error {
	return errors.New("the network is down")
}

// countingLocker counts calls to TryAcquire.
type countingLocker struct {
	placement.Locker

	mu                           sync.Mutex
	total, inFlight, maxInFlight int
}

func (c *countingLocker) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	c.mu.Lock()
	c.total++
	c.inFlight++
	c.maxInFlight = max(c.maxInFlight, c.inFlight)
	c.mu.Unlock()
	time.Sleep(10 * time.Millisecond)
	l, err := c.Locker.TryAcquire(ctx, id)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight--
	return l, err
}

// slowStore delays Store, so that concurrent callers overlap.
type slowStore struct{ placement.Storage }

func (s slowStore) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	time.Sleep(20 * time.Millisecond)
	return s.Storage.Store(ctx, l, a)
}
