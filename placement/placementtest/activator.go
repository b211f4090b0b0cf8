package placementtest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/placement"
)

// addCountingHost adds a member that hosts kind, and returns its count of started activations.
func (x *caseRun) addCountingHost(member placement.MemberID, kind string) *atomic.Int64 {
	n := new(atomic.Int64)
	x.place.Host(member, map[string]func(placement.Identity) error{kind: func(placement.Identity) error {
		n.Add(1)
		return nil
	}})
	return n
}

// ensure activates id, and fails the test on error.
func (x *caseRun) ensure(id placement.Identity) placement.Activated {
	x.Helper()
	a, err := x.Ensure(x.callContext(), id)
	if err != nil {
		x.Fatalf("Ensure(%v): %v", id, err)
	}
	if a.Identity != id || a.Epoch == 0 || a.Member == "" {
		x.Fatalf("Ensure(%v) = %+v: want identity, member and epoch", id, a)
	}
	return a
}

// ActivatorCases returns the conformance cases for a [placement.Activator].
func ActivatorCases() []Case {
	return []Case{
		newCase("EnsureActivatesOnAMemberThatHostsTheKind", func(x *caseRun) {
			carts, users := x.addCountingHost("member-1", "cart"), x.addCountingHost("member-2", "user")
			if a := x.ensure(identity("1")); a.Member != "member-1" || carts.Load() != 1 || users.Load() != 0 {
				x.Errorf("got %+v; %d carts and %d users were started", a, carts.Load(), users.Load())
			}
		}),
		newCase("EnsureFindsWhatIsThere", func(x *caseRun) {
			n := x.addCountingHost("member-1", "cart")
			first := x.ensure(identity("1"))
			again, err := x.place.Open().Ensure(x.callContext(), identity("1"))
			if err != nil || again != first || n.Load() != 1 {
				x.Errorf("second Ensure = %+v, %v, started %d times; want %+v, started once", again, err, n.Load(), first)
			}
			x.addCountingHost("member-2", "cart") // a new member takes no placements
			if again := x.ensure(identity("1")); again != first {
				x.Errorf("after a member joined: got %+v, want %+v", again, first)
			}
		}),
		newCase("EnsuredAtOnceIsActivatedOnce", func(x *caseRun) {
			a, b := x.addCountingHost("member-1", "cart"), x.addCountingHost("member-2", "cart")
			instances := []Instance{x.Instance, x.place.Open()}
			var mu sync.Mutex
			found := map[placement.Activated]bool{}
			var all sync.WaitGroup
			for i := range 20 {
				all.Go(func() {
					got, err := instances[i%2].Ensure(x.callContext(), identity("1"))
					x.checkErr("Ensure", err, nil)
					mu.Lock()
					found[got] = true
					mu.Unlock()
				})
			}
			all.Wait()
			if n := a.Load() + b.Load(); len(found) != 1 || n != 1 {
				x.Errorf("20 concurrent calls returned %v and started %d activations; want one", found, n)
			}
		}),
		newCase("UnknownKindIsRefused", func(x *caseRun) {
			x.addCountingHost("member-1", "user")
			_, err := x.Ensure(x.callContext(), identity("1"))
			x.checkErr("Ensure of a kind that no member hosts", err, placement.ErrNoHost)
		}),
		newCase("NextCandidateIsAskedAndReasonsAreTold", func(x *caseRun) {
			full := func(placement.Identity) error { return errors.New("the disk is full") }
			x.place.Host("member-1", map[string]func(placement.Identity) error{"cart": full})
			_, err := x.Ensure(x.callContext(), identity("1"))
			x.checkErr("Ensure when the only host fails", err, placement.ErrNoHost)
			if err != nil && !strings.Contains(err.Error(), "the disk is full") {
				x.Errorf("the error lacks the host's reason: %v", err)
			}
			x.addCountingHost("member-2", "cart")
			if a := x.ensure(identity("1")); a.Member != "member-2" {
				x.Errorf("activated on %s; want the member that does not fail", a.Member)
			}
		}),
		newCase("EndIsConditional", func(x *caseRun) {
			n := x.addCountingHost("member-1", "cart")
			first := x.ensure(identity("1"))
			other := first
			other.Epoch++
			x.checkErr("End of another epoch", x.End(x.callContext(), other), nil)
			other.Epoch = 0
			x.checkErr("End of epoch 0", x.End(x.callContext(), other), nil)
			if again := x.ensure(identity("1")); again != first || n.Load() != 1 {
				x.Errorf("got %+v, want %+v; started %d times", again, first, n.Load())
			}
			x.checkErr("End", x.End(x.callContext(), first), nil)
			x.checkErr("End again", x.End(x.callContext(), first), nil)
			second := x.ensure(identity("1"))
			if second.Epoch <= first.Epoch || n.Load() != 2 {
				x.Errorf("epoch %d after %d, started %d times", second.Epoch, first.Epoch, n.Load())
			}
			x.checkErr("End of a replaced activation", x.End(x.callContext(), first), nil)
			if again := x.ensure(identity("1")); again != second {
				x.Errorf("got %+v, want %+v", again, second)
			}
		}),
		newCase("ActivatorRefusesBadArguments", func(x *caseRun) {
			x.addCountingHost("member-1", "cart")
			over, cancel := context.WithCancel(context.Background())
			cancel()
			_, err := x.Ensure(over, identity("1"))
			x.checkErr("Ensure with a canceled context", err, context.Canceled)
			x.checkErr("End with a canceled context", x.End(over, placement.Activated{Identity: identity("1"), Epoch: 1}), context.Canceled)
			_, err = x.Ensure(x.callContext(), placement.Identity{Kind: "cart"})
			checkErrType[*placement.IdentityError](x, "Ensure", err)
			checkErrType[*placement.IdentityError](x, "End", x.End(x.callContext(), placement.Activated{Epoch: 1}))
		}),
	}
}
