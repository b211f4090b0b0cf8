package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

type turnHandler = func(context.Context, *lookupclient.Activation) error

// readThen returns a handler that reads the value, and then continues as next.
func readThen(read func(*lookupclient.Activation) (int, error), next turnHandler) turnHandler {
	return func(ctx context.Context, a *lookupclient.Activation) error {
		if _, err := read(a); err != nil {
			return err
		}
		return next(ctx, a)
	}
}

func TestGet_NoUpdateBeforeTheHandlersChange(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	checked := func(ctx context.Context, a *lookupclient.Activation) error {
		want, err := s.Get(a)
		for range 2 { // the second change may depend on the read too
			_, changeErr := s.Change(ctx, a, func(n *int, _ *lookupclient.Key) error {
				if *n != want {
					return fmt.Errorf("the change got %d, want %d", *n, want)
				}
				return addOne(n)
			})
			err = errors.Join(err, changeErr)
			want++
		}
		return err
	}
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		blind := batching(s, addOne, new(int)) // its change is still pending when the next handler reads
		if err := errors.Join(h.queueUp(blind, checked, blind, checked, checked, blind)...); err != nil {
			t.Error(err)
		}
		h.wantCount(s, 9)
	})
}

func TestGet_HandlersContinueInTheOrderOfTheirChanges(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	var published []int
	publish := func(ctx context.Context, a *lookupclient.Activation) error {
		n, err := s.Batch(ctx, a, addOne)
		published = append(published, n)
		return err
	}
	twice := func(ctx context.Context, a *lookupclient.Activation) error {
		return errors.Join(publish(ctx, a), readThen(s.Get, publish)(ctx, a))
	}
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		err := errors.Join(h.queueUp(twice, publish, publish)...)
		if want := []int{1, 2, 3, 4}; err != nil || !slices.Equal(published, want) {
			t.Errorf("got %v and %v, want %v", published, err, want)
		}
	})
}

func TestGet_SharedWrites(t *testing.T) {
	writes := 0
	s := &lookupclient.State[int]{
		Claim: func(context.Context, placement.Identity, placement.Epoch) (int, error) { return 0, nil },
		Write: func(context.Context, placement.Identity, placement.Epoch, int) error { writes++; return nil },
	}
	add := batching(s, addOne, new(int))
	addAndRead := func(ctx context.Context, a *lookupclient.Activation) error {
		err := add(ctx, a)
		_, readErr := s.Get(a)
		return errors.Join(err, readErr)
	}
	for name, tt := range map[string]struct {
		handler                            turnHandler
		requests, wantWrites, wantWarnings int
	}{
		"no read":        {add, 100, 1, 0},
		"Peek":           {readThen(s.Peek, add), 100, 1, 0},
		"Get afterwards": {addAndRead, 100, 1, 0},
		"Get":            {readThen(s.Get, add), 100, 100, 1},
		"Get, not busy":  {readThen(s.Get, add), 5, 5, 0},
	} {
		writes = 0
		log := hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
			if err := errors.Join(h.queueUp(slices.Repeat([]turnHandler{tt.handler}, tt.requests)...)...); err != nil {
				h.t.Errorf("%s: %v", name, err)
			}
		})
		if warnings := strings.Count(log, "State.Peek"); writes != tt.wantWrites || warnings != tt.wantWarnings {
			t.Errorf("%s: got %d writes and %d warnings, want %d and %d", name, writes, warnings, tt.wantWrites, tt.wantWarnings)
		}
	}
}

// cards returns a State that keeps the very slice that it writes.
func cards() *lookupclient.State[[]string] {
	return &lookupclient.State[[]string]{
		Claim: func(context.Context, placement.Identity, placement.Epoch) ([]string, error) {
			return []string{"1234"}, nil
		},
		Write: func(context.Context, placement.Identity, placement.Epoch, []string) error { return nil },
	}
}

func TestState_CallerMayModifyAResult(t *testing.T) {
	s := cards()
	keep := func(*[]string) error { return nil }
	for name, read := range map[string]func(context.Context, *lookupclient.Activation) ([]string, error){
		"Get":    func(_ context.Context, a *lookupclient.Activation) ([]string, error) { return s.Get(a) },
		"Update": func(ctx context.Context, a *lookupclient.Activation) ([]string, error) { return s.Update(ctx, a, keep) },
		"Batch":  func(ctx context.Context, a *lookupclient.Activation) ([]string, error) { return s.Batch(ctx, a, keep) },
		"Batch without the handler's context": func(_ context.Context, a *lookupclient.Activation) ([]string, error) {
			return s.Batch(context.Background(), a, keep)
		},
		"Change": func(ctx context.Context, a *lookupclient.Activation) ([]string, error) {
			return s.Change(ctx, a, func(*[]string, *lookupclient.Key) error { return nil })
		},
		"Watch": func(ctx context.Context, a *lookupclient.Activation) (v []string, err error) {
			for v, err = range s.Watch(ctx, a) {
				break
			}
			return v, err
		},
	} {
		mask := func(ctx context.Context, a *lookupclient.Activation) error {
			v, err := read(ctx, a)
			if err != nil || v[0] != "1234" {
				return fmt.Errorf("got %v and %v, want the whole number", v, err)
			}
			v[0] = "xxxx"
			return nil
		}
		hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
			if err := errors.Join(slices.Concat(h.queueUp(mask, mask, mask), h.queueUp(mask))...); err != nil {
				h.t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestPeek_CopiesNothing(t *testing.T) {
	s := cards()
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		h.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
			first, _ := s.Peek(a)
			second, _ := s.Peek(a)
			_, err := s.Update(ctx, a, func(v *[]string) error { (*v)[0] = "5678"; return nil })
			if &first[0] != &second[0] || first[0] != "1234" || err != nil {
				t.Errorf("got %p and %p with %v, and %v; want one slice that the update has left alone", first, second, first, err)
			}
		})
	})
}

// A watcher that is stuck on its client must delay neither the other watchers nor the writes.
func TestWatch_SlowWatcherDelaysNoOther(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		epoch := h.place(1)
		var watchers sync.WaitGroup
		var seen [2][]int
		for i, pause := range []time.Duration{time.Second, 0} {
			watchers.Go(func() {
				_ = h.Do(t.Context(), cart(1), epoch, func(ctx context.Context, a *lookupclient.Activation) error {
					for n, err := range s.Watch(ctx, a) {
						if seen[i] = append(seen[i], n); n == 3 || err != nil {
							break
						}
						time.Sleep(pause)
					}
					return nil
				})
			})
		}
		for range 3 {
			time.Sleep(10 * time.Millisecond)
			_ = h.Do(t.Context(), cart(1), epoch, batching(s, addOne, new(int)))
		}
		watchers.Wait()
		if got, want := fmt.Sprint(seen), "[[0 3] [0 1 2 3]]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
