package placementtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// Factory creates the implementation under test.
type Factory struct {
	// New creates an empty store or cluster. It is called once per case, and must register its
	// teardown with t.Cleanup.
	New func(t testing.TB) Place
	// Bubble, if not nil, runs each case. Use synctest.Test for implementations that work in
	// virtual time.
	Bubble func(t *testing.T, f func(t *testing.T))
	// Parallel runs the cases as parallel subtests, so New is called concurrently. Use it for a store
	// that runs in real time, where some cases wait for half a minute.
	Parallel bool
	// Resolver, if not nil, replaces [NewResolver] in [ClusterCases]. Use it to test a framework
	// adapter that resolves identities through a Locker and a Storage.
	Resolver func(placement.Locker, placement.Storage, *Hosts) placement.Activator

	injector *faultInjector // set by Failing
}

// Place is one store or cluster under test.
type Place struct {
	// Open returns a new instance, as another process would open it. All instances share state.
	Open func() Instance
	// Host adds a member. kinds maps each kind that it hosts to a function that is called, possibly
	// concurrently, for each activation on the member. An error rejects the activation. Host is
	// required if instances have an Activator.
	Host func(member placement.MemberID, kinds map[string]func(placement.Identity) error)
}

// Instance is one process's connection to the implementation. Leave Locker and Storage, or
// Activator, nil to skip their cases.
type Instance struct {
	placement.Locker
	placement.Storage
	placement.Activator
}

// Case is one conformance test.
type Case struct {
	Name string
	// Run runs the case and reports failures to t. It calls f.New once.
	Run func(t testing.TB, f Factory)
}

// Run runs every case that applies to f as a subtest. It fails if the instances implement no
// interface, or if f came from [Failing] and no failure was injected.
func Run(t *testing.T, f Factory) {
	t.Helper()
	bubble := f.Bubble
	if bubble == nil {
		bubble = func(t *testing.T, run func(*testing.T)) { run(t) }
	}
	var stores, activates bool
	bubble(t, func(t *testing.T) {
		i := f.New(t).Open()
		stores, activates = i.Locker != nil && i.Storage != nil, i.Activator != nil
	})
	if !stores && !activates {
		t.Fatal("the instance has neither a Locker and a Storage nor an Activator")
	}
	var cases []Case
	if stores {
		cases = append(append(cases, StorageCases()...), ClusterCases()...)
	}
	if activates {
		cases = append(cases, ActivatorCases()...)
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			if f.Parallel {
				t.Parallel()
			}
			bubble(t, func(t *testing.T) { c.Run(t, f) })
		})
	}
	if i := f.injector; i != nil {
		t.Cleanup(func() { // runs after parallel cases too
			t.Logf("%d failures were injected", i.injected.Load())
			if i.injected.Load() == 0 {
				t.Error("no failure was injected")
			}
		})
	}
}

// callTimeout bounds each call. It is longer than any wait that a case expects.
const callTimeout = time.Minute

// caseRun is the state of a running case.
type caseRun struct {
	testing.TB
	place Place
	Instance
}

// newCase returns a case that runs f with one open instance.
func newCase(name string, f func(x *caseRun)) Case {
	return Case{Name: name, Run: func(t testing.TB, factory Factory) {
		t.Helper()
		place := factory.New(t)
		if factory.injector != nil {
			p, open := &retrier{locks: map[placement.SpawnLock]*heldLock{}}, place.Open
			place.Open = func() Instance { return p.wrap(open()) }
		}
		f(&caseRun{TB: t, place: place, Instance: place.Open()})
	}}
}

// callContext returns a context for one call.
func (x *caseRun) callContext() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	x.Cleanup(cancel)
	return ctx
}

func identity(key string) placement.Identity { return placement.Identity{Kind: "cart", Key: key} }

func stored(member placement.MemberID, ref string) placement.StoredActivation {
	return placement.StoredActivation{Member: member, Ref: ref}
}

// acquire acquires the lock for id, and fails the test on error.
func (x *caseRun) acquire(id placement.Identity) placement.SpawnLock {
	x.Helper()
	l, err := x.TryAcquire(x.callContext(), id)
	if err != nil {
		x.Fatalf("TryAcquire(%v): %v", id, err)
	}
	if l.Identity != id || l.ID == "" {
		x.Fatalf("TryAcquire(%v) = %+v: want a lock for that identity, with an ID", id, l)
	}
	return l
}

// store acquires the lock for id and stores a.
func (x *caseRun) store(id placement.Identity, a placement.StoredActivation) placement.SpawnLock {
	x.Helper()
	l := x.acquire(id)
	if err := x.Store(x.callContext(), l, a); err != nil {
		x.Fatalf("Store(%v, %+v): %v", id, a, err)
	}
	return l
}

// checkStored checks that want is the stored activation of id.
func (x *caseRun) checkStored(s placement.Storage, id placement.Identity, want placement.StoredActivation) {
	x.Helper()
	if got, ok, err := s.Load(x.callContext(), id); err != nil || !ok || got != want {
		x.Errorf("Load(%v) = %+v, %t, %v; want %+v", id, got, ok, err, want)
	}
}

// checkNotStored checks that no activation of id is stored.
func (x *caseRun) checkNotStored(s placement.Storage, id placement.Identity) {
	x.Helper()
	if got, ok, err := s.Load(x.callContext(), id); err != nil || ok {
		x.Errorf("Load(%v) = %+v, %t, %v; want nothing", id, got, ok, err)
	}
}

// checkErr checks that err matches want.
func (x *caseRun) checkErr(what string, err, want error) {
	x.Helper()
	if !errors.Is(err, want) || (want == nil && err != nil) {
		x.Errorf("%s: %v; want %v", what, err, want)
	}
}

// checkErrType checks that err wraps an error of type E.
func checkErrType[E error](x *caseRun, what string, err error) {
	x.Helper()
	if e, ok := errors.AsType[E](err); !ok {
		x.Errorf("%s: %v; want %s", what, err, fmt.Sprintf("%T", e))
	}
}
