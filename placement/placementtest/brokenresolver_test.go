package placementtest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

// plain is a resolver that does not coalesce calls. Each flag enables one common resolver bug.
type plain struct {
	placement.Locker
	placement.Storage
	hosts *Hosts

	ignoresStore    bool // treats a failed Store as successful
	adopts          bool // accepts a stored activation even if its member is dead
	skipsOwnerCheck bool // accepts an activation on a live member without checking it
	failsOnRelease  bool // returns the error of a failed Release instead of the result
}

func (p *plain) Ensure(ctx context.Context, id placement.Identity) (a placement.Activated, err error) {
	for range 20 {
		var again bool
		if a, again, err = p.try(ctx, id); !again {
			return a, err
		}
		time.Sleep(5 * time.Millisecond)
	}
	return placement.Activated{}, errors.Join(errors.New("tried too often"), err)
}

func (p *plain) try(ctx context.Context, id placement.Identity) (none placement.Activated, again bool, err error) {
	a, ok, err := p.Load(ctx, id)
	if err != nil {
		return none, true, err
	}
	if ok {
		there := slices.Contains(p.hosts.Members(), a.Member)
		if p.adopts || p.skipsOwnerCheck && there || p.hosts.Runs(a.Member, id, a.Ref) {
			return activatedOf(id, a), false, nil
		}
		return none, true, p.Storage.Remove(ctx, id, a)
	}
	l, err := p.TryAcquire(ctx, id)
	if err != nil {
		_, _, _ = p.Wait(ctx, id)
		return none, true, err
	}
	errs := []error{placement.ErrNoHost}
	for _, member := range p.hosts.Members() {
		ref, err := p.hosts.Begin(member, id)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		a = placement.StoredActivation{Member: member, Ref: ref}
		if err := p.Store(ctx, l, a); err != nil && !p.ignoresStore {
			p.hosts.Stop(member, ref)
			return none, true, errors.Join(err, p.Release(ctx, l))
		}
		p.hosts.Act(member, ref)
		if err := p.Release(ctx, l); err != nil && p.failsOnRelease {
			return none, false, err
		}
		return activatedOf(id, a), false, nil
	}
	return none, false, errors.Join(append(errs, p.Release(ctx, l))...)
}

func (p *plain) End(ctx context.Context, a placement.Activated) error {
	return (&Resolver{storage: p.Storage, hosts: p.hosts}).End(ctx, a)
}

// Each resolver bug is detected by its designated case. Without a bug, only the coalescing case
// fails.
func TestClusterCases_DetectResolverBugs(t *testing.T) {
	const alone = "WhoAsksAtOnceSharesALock"
	for _, tt := range []struct {
		name, detectedBy string
		fault            func(*plain)
	}{
		{"a Store that failed counts", "FailedStoreIsNoActivation", func(p *plain) { p.ignoresStore = true }},
		{"an activation on a dead member is adopted", "WhoIsGoneIsNotAdopted", func(p *plain) { p.adopts = true }},
		{"the owner is not checked", "OwnerIsAsked", func(p *plain) { p.skipsOwnerCheck = true }},
		{"a failed Release drops what was resolved", "FailedReleaseDropsNothing", func(p *plain) { p.failsOnRelease = true }},
		{"every caller tries the lock", alone, func(*plain) {}},
		{"nothing", "", func(*plain) {}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, c := range ClusterCases() {
				if tt.detectedBy != "" && c.Name != tt.detectedBy || tt.detectedBy == "" && c.Name == alone {
					continue
				}
				synctest.Test(t, func(t *testing.T) {
					r := &recorder{TB: t}
					m := NewMemory(5 * time.Second)
					r.run(c, Factory{
						New: func(testing.TB) Place { return Place{Open: func() Instance { return storing(m) }} },
						Resolver: func(l placement.Locker, s placement.Storage, h *Hosts) placement.Activator {
							p := &plain{Locker: l, Storage: s, hosts: h}
							tt.fault(p)
							return p
						},
					})
					if seen := len(r.failures) > 0; seen != (tt.detectedBy != "") {
						t.Errorf("%s: got failures %q, want some only if the resolver has a bug", c.Name, r.failures)
					}
				})
			}
		})
	}
}

// A resolution stops when its last waiter leaves, and leaves no hidden activation.
func TestResolver_StopsWithoutWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine outlives the test
		hosts, m := NewHosts(), NewMemory(10*time.Second)
		hosts.Add("member-1", map[string]func(placement.Identity) error{"cart": func(placement.Identity) error { return nil }})
		r := NewResolver(m, storeErrorStorage{m}, hosts)
		soon, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		later, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		gaveUp := make(chan struct{})
		go func() {
			defer close(gaveUp)
			if _, err := r.Ensure(soon, identity("1")); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Ensure that cannot succeed = %v, want DeadlineExceeded", err)
			}
		}()
		_, err := r.Ensure(later, identity("1"))
		<-gaveUp
		if !errors.Is(err, context.DeadlineExceeded) || hosts.Begun() < 2 {
			t.Errorf("Ensure after a concurrent call was canceled = %v, with %d started; want it to continue", err, hosts.Begun())
		}
		if acting, hidden := hosts.Of(identity("1")); acting != 0 || hidden != 0 {
			t.Errorf("got %d acting and %d hidden activations, want none", acting, hidden)
		}
	})
}
