package fence_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

func ExampleGuard() {
	var report fence.Guard // kept next to the resource that it guards
	write := func(token placement.Epoch, text string) error {
		return report.Do(token, func() error {
			fmt.Println("written:", text)
			return nil
		})
	}
	first, second := placement.Epoch(7), placement.Epoch(9) // lookupclient.Lock.Token, or Activation.Epoch
	_ = write(first, "draft")
	_ = write(second, "final") // another process has acquired the lock
	err := write(first, "draft, again")
	fmt.Println(err)
	// Output:
	// written: draft
	// written: final
	// token 7 is stale: the newest token is 9
}

func TestGuard_Check(t *testing.T) {
	var g fence.Guard
	for _, tt := range []struct {
		token, newest placement.Epoch // newest is the expected StaleError.Newest, or zero for no error
	}{{5, 0}, {5, 0}, {4, 5}, {6, 0}, {5, 6}, {1, 6}, {1<<64 - 1, 0}, {1<<63 + 1, 1<<64 - 1}} {
		err := g.Check(tt.token)
		if stale, ok := errors.AsType[*fence.StaleError](err); ok != (tt.newest != 0) || stale != nil && (stale.Newest != tt.newest || stale.Token != tt.token) || stale == nil && err != nil {
			t.Errorf("Check(%d) = %v, want newest %d", tt.token, err, tt.newest)
		}
	}
	if err := g.Check(0); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("Check(0) = %v, want ErrNoToken", err)
	}
	if n := g.Newest(); n != 1<<64-1 {
		t.Errorf("Newest = %d, want the largest token", n)
	}
	if n := new(fence.Guard).Newest(); n != 0 {
		t.Errorf("Newest of a new Guard = %d, want 0", n)
	}
}

// An effect never runs after an effect with a larger token.
func TestGuard_TokensNeverDecrease(t *testing.T) {
	var g fence.Guard
	var wrote []placement.Epoch // guarded by g
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(i)))
			for n := range 500 {
				token := placement.Epoch(n/10*10 + r.IntN(20) + 1)
				err := g.Do(token, func() error {
					wrote = append(wrote, token)
					return nil
				})
				if stale, ok := errors.AsType[*fence.StaleError](err); err != nil && (!ok || stale.Newest <= token) {
					t.Errorf("Do(%d): %v, want nil or a StaleError with a newer token", token, err)
				}
			}
		})
	}
	all.Wait()
	for i := range wrote[1:] {
		if wrote[i+1] < wrote[i] {
			t.Fatalf("%d was written after %d", wrote[i+1], wrote[i])
		}
	}
	if len(wrote) < 100 || len(wrote) == 4000 {
		t.Errorf("%d of 4000 writes were accepted, want at least 100, but not all", len(wrote))
	}
}

func TestGuard_FailedEffectRaisesToken(t *testing.T) {
	var g fence.Guard
	broken := errors.New("disk full")
	if err := g.Do(5, func() error { return broken }); !errors.Is(err, broken) {
		t.Errorf("Do = %v, want %v", err, broken)
	}
	if err := g.Check(4); err == nil {
		t.Error("Check accepted a smaller token after a failed effect")
	}
}

func TestGuards(t *testing.T) {
	g := fence.NewGuards(2)
	var stale *fence.StaleError
	for _, err := range []error{g.Check("a", 5), g.Check("b", 3), g.Check("a", 5)} {
		if err != nil {
			t.Error(err)
		}
	}
	if err := g.Check("a", 4); !errors.As(err, &stale) || stale.Resource != "a" || stale.Newest != 5 {
		t.Errorf("a with 4: %v, want a StaleError for a with 5", err)
	}
	if err := g.Check("c", 9); !errors.Is(err, fence.ErrFull) {
		t.Errorf("a third: %v, want ErrFull", err)
	}
	if err := g.Check("b", 0); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("zero: %v, want ErrNoToken", err)
	}
	if err := g.Check("b", 4); err != nil {
		t.Error(err)
	}
	if err := fence.NewGuards(-1).Check("a", 1); err != nil {
		t.Errorf("Check with a negative limit: %v", err)
	}
}
