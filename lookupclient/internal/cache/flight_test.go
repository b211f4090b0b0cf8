package cache

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

var errNotPlaced = errors.New("not placed")

type result struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	shared   bool
}

// fakeFetcher is a fake lookup that takes one second. Its first fail fetches return an error.
type fakeFetcher struct {
	flights FlightGroup[result]
	mu      sync.Mutex
	fetches int
	fail    int
}

func newFakeFetcher(fail int) *fakeFetcher {
	return &fakeFetcher{fail: fail}
}

func (a *fakeFetcher) lookup(ctx context.Context, id placement.Identity) (result, error) {
	r, shared, err := a.flights.Do(ctx, id, func() (result, error) {
		a.mu.Lock()
		a.fetches++
		n := a.fetches
		a.mu.Unlock()
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return result{}, ctx.Err()
		}
		if n <= a.fail {
			return result{}, errNotPlaced
		}
		return result{Identity: id, Epoch: placement.Epoch(n)}, nil
	})
	r.shared = shared
	return r, err
}

func TestFlightGroup_SharesFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFetcher(0)
		var tasks sync.WaitGroup
		var mu sync.Mutex
		shared := 0
		for i := range 200 {
			tasks.Go(func() {
				p, err := a.lookup(t.Context(), cached(i%2, 0, 0).Identity)
				if err != nil || p.Identity != cached(i%2, 0, 0).Identity {
					t.Errorf("lookup = %+v, %v; want the requested identity", p, err)
				}
				mu.Lock()
				defer mu.Unlock()
				if p.shared {
					shared++
				}
			})
		}
		tasks.Wait()
		if a.fetches != 2 || shared != 198 || len(a.flights.inFlight) != 0 {
			t.Errorf("%d fetches, %d shared results, %d in flight; want 2, 198 and 0", a.fetches, shared, len(a.flights.inFlight))
		}
	})
}

func TestFlightGroup_LateCallersRefetchOnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFetcher(1)
		id := cached(1, 0, 0).Identity
		var tasks sync.WaitGroup
		tasks.Go(func() {
			if _, err := a.lookup(t.Context(), id); !errors.Is(err, errNotPlaced) {
				t.Errorf("first caller: %v, want errNotPlaced", err)
			}
		})
		for range 10 {
			tasks.Go(func() {
				time.Sleep(500 * time.Millisecond) // the identity is placed by now
				if p, err := a.lookup(t.Context(), id); err != nil || p.Epoch != 2 {
					t.Errorf("late caller: %+v, %v; want the second fetch's result", p, err)
				}
			})
		}
		tasks.Wait()
		if a.fetches != 2 {
			t.Errorf("%d fetches, want 2", a.fetches)
		}
		a.fetches, a.fail = 0, 9
		for range 10 {
			tasks.Go(func() {
				if _, err := a.lookup(t.Context(), id); !errors.Is(err, errNotPlaced) {
					t.Errorf("unplaced identity: %v, want errNotPlaced", err)
				}
			})
		}
		tasks.Wait()
		if a.fetches != 2 {
			t.Errorf("%d fetches of an unplaced identity, want 2", a.fetches)
		}
	})
}

func TestFlightGroup_RefetchesAfterCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFetcher(0)
		id := cached(1, 0, 0).Identity
		short, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		var tasks sync.WaitGroup
		for i := range 3 {
			tasks.Go(func() {
				if _, err := a.lookup(short, id); err == nil {
					t.Error("lookup succeeded before its fetch, want a timeout")
				}
			})
			tasks.Go(func() {
				time.Sleep(time.Duration(i+1) * 100 * time.Millisecond)
				if p, err := a.lookup(t.Context(), id); err != nil || p.Epoch != 2 {
					t.Errorf("caller without a deadline: %+v, %v; want the second fetch's result", p, err)
				}
			})
		}
		begin := time.Now()
		tasks.Wait()
		if took := time.Since(begin); a.fetches != 2 || took != 1500*time.Millisecond {
			t.Errorf("%d fetches in %v, want 2 in 1.5s", a.fetches, took)
		}
	})
}

// A hook runs inside the fetch, and may exit the goroutine or panic, which an HTTP server survives.
// Another caller then fetches.
func TestFlightGroup_RefetchesAfterPanic(t *testing.T) {
	for name, end := range map[string]func(){"panic": func() { panic("a hook") }, "Goexit": runtime.Goexit} {
		synctest.Test(t, func(t *testing.T) {
			a := newFakeFetcher(0)
			id := cached(1, 0, 0).Identity
			go func() {
				defer func() { _ = recover() }()
				_, _, _ = a.flights.Do(t.Context(), id, func() (result, error) {
					time.Sleep(time.Second)
					end()
					return result{}, nil
				})
			}()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 2 {
				if p, err := a.lookup(ctx, id); err != nil || p.Epoch == 0 {
					t.Errorf("%s: %+v, %v; want a result", name, p, err)
				}
			}
		})
	}
}

// After Forget, a caller does not get the result of a fetch that was already in flight.
func TestFlightGroup_Forget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFetcher(0)
		id := cached(1, 0, 0).Identity
		var tasks sync.WaitGroup
		tasks.Go(func() { _, _ = a.lookup(t.Context(), id) })
		synctest.Wait()
		a.flights.Forget(id)
		if p, err := a.lookup(t.Context(), id); err != nil || p.Epoch != 2 || p.shared {
			t.Errorf("lookup after Forget = %+v, %v; want the result of its own fetch", p, err)
		}
		tasks.Wait()
		if len(a.flights.inFlight) != 0 {
			t.Errorf("%d fetches in flight, want 0", len(a.flights.inFlight))
		}
	})
}
