package fleet

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

var balanced = setup{settings: lookupclient.KindUpdate{Strategy: "balanced"}}

// cartsEach is the share of a member.
var cartsEach = longtest.Rounds(250, 60)

// rollout is a fleet whose members come and go.
type rollout struct {
	*fleet
	history [][]float64 // the live members' shares of the carts, at the start and after each step
}

// populate starts the members, and places many carts and two indexes for each.
func populate(f *fleet) *rollout {
	f.joinNew(*members)
	f.add(cart, cartsEach**members)
	f.add(index, 2**members)
	r := &rollout{fleet: f}
	r.step()
	return r
}

// step stops some members, and places every identity that does not run.
func (r *rollout) step(leaving ...string) {
	for _, name := range leaving {
		r.stop(name)
	}
	r.request()
	// During a step the fleet may be short of members. A share is that of the whole fleet.
	shares := r.shares(ofKind(cart))
	for i := range shares {
		shares[i] *= float64(*members) / float64(len(shares))
	}
	r.history = append(r.history, shares)
}

func (r *rollout) mostShares() float64 { return slices.Max(slices.Concat(r.history...)) }

func (r *rollout) want(restarts, shares float64) {
	r.t.Helper()
	r.atMost("restarts of an identity", r.restarts(), restarts)
	r.atMost("most shares on one member", r.mostShares(), shares)
}

// replace starts a new member before it stops each old one.
func (r *rollout) replace(old []string) {
	for _, name := range old {
		r.joinNew(1)
		r.step(name)
	}
}

// deploy models a Deployment's defaults: a quarter of the members stop before any new one is ready.
func (r *rollout) deploy() {
	unavailable := *members / 4
	r.step(r.live[:unavailable]...)
	r.replace(r.live)
	r.joinNew(unavailable)
}

// restartInPlace restarts each member under its name, as systemd or a StatefulSet does.
func (r *rollout) restartInPlace() {
	for _, name := range r.live {
		r.step(name)
		r.join(name)
	}
}

// runSlow is like run, but not part of the short tests.
func runSlow(t *testing.T, s setup, test func(*fleet)) {
	if testing.Short() {
		t.Skip("slow")
	}
	run(t, s, test)
}

func TestRollout_StartOneStopOne(t *testing.T) {
	run(t, balanced, func(f *fleet) {
		r := populate(f)
		r.replace(r.live)
		r.want(1.05, 1.1)
		// The indexes would be lost among the carts, unless each kind is counted separately.
		f.atMost("most shares of the indexes", slices.Max(f.shares(ofKind(index))), 1)
	})
}

func TestRollout_DeploymentDefaults(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		r.deploy()
		r.want(1.3, 1.4)
	})
}

func TestRollout_InPlace(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		r.restartInPlace()
		r.want(1.15, 1.15)
	})
}

// Nodes are drained in turn, and each one's replacements start late. The one new member must not get all
// the active identities of the next node, although the others' idle identities keep it the emptiest.
func TestRollout_NodeDrain(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		f.joinNew(*members)
		f.add(cart, 100**members)
		f.request()
		f.ids = nil // these are idle from now on, so they are not placed again
		active := f.add(cart, 25**members)
		f.request()

		r := &rollout{fleet: f}
		r.step(r.live[0])
		r.joinNew(1)
		r.step(r.live[:*members/3]...)
		isActive := func(id placement.Identity) float64 {
			if slices.Contains(active, id) {
				return 1
			}
			return 0
		}
		f.atMost("most shares of the active identities", slices.Max(f.shares(isActive)), 2)
	})
}

// Half of the members are replaced twice, so their identities must restart twice.
func TestRollout_Rollback(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		half := *members / 2
		r.replace(r.live[:half])
		r.replace(r.live[*members-half:])
		r.want(1.05, 1.1)
	})
}

// Each member is replaced by one of its weight.
func TestRollout_Weights(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		joined := 0
		f.configure = func(c *lookupclient.MemberConfig) {
			c.Weight = []uint32{200, 300, 400}[joined%*members%3]
			joined++
		}
		r := populate(f)
		r.replace(r.live)
		r.want(1.05, 1.1)
	})
}

// With a capacity the leader makes no offers, so the state machine chooses.
func TestRollout_WithCapacity(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		f.configure = func(c *lookupclient.MemberConfig) { c.Capacity = uint32(3 * cartsEach) }
		r := populate(f)
		r.replace(r.live)
		r.want(1.05, 1.1)
	})
}

// The leader places always-on identities itself.
func TestRollout_AlwaysOn(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		var calls sync.WaitGroup
		for _, id := range f.ids {
			calls.Go(func() {
				if _, _, err := f.cluster.Client().PlaceWith(f.t.Context(), id, lookupclient.PlaceOptions{Keep: true}); err != nil {
					f.t.Error(err)
				}
			})
		}
		calls.Wait()
		for _, name := range r.live {
			r.joinNew(1)
			r.stop(name)
			time.Sleep(2 * time.Second)
			r.step()
		}
		r.want(1.05, 1.1)
	})
}

// A caller requests each identity the moment that it stops, and activations take time.
func TestRollout_EagerCallers(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		ctx, cancel := context.WithCancel(f.t.Context())
		defer cancel()
		client := f.cluster.Client()
		placeAgain := func(id placement.Identity, stopped placement.Epoch) {
			for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
				if p, _, err := client.Place(ctx, id); err == nil && p.Epoch != stopped {
					return
				}
			}
		}
		f.configure = func(c *lookupclient.MemberConfig) {
			c.Kinds[cart] = lookupclient.Kind{
				Activate: func(context.Context, *lookupclient.Activation) error {
					time.Sleep(150 * time.Millisecond)
					return nil
				},
				Run: func(a *lookupclient.Activation) {
					f.host(string(c.Name), a)
					go placeAgain(a.Identity, a.Epoch)
				},
			}
		}
		r := populate(f)
		r.replace(r.live)
		r.want(1.05, 1.1)
	})
}

// The leader dies at the worst time: a member has left, and its identities have no owners yet. The
// next leader takes them for new ones, so most of that one share goes to the other members.
func TestRollout_LeaderChange(t *testing.T) {
	runSlow(t, setup{servers: 3, settings: balanced.settings}, func(f *fleet) {
		r := populate(f)
		old, half := r.live, *members/2
		r.replace(old[:half])
		r.joinNew(1)
		r.stop(old[half])
		f.cluster.Kill(f.cluster.WaitLeader())
		f.cluster.WaitLeader()
		r.step()
		r.replace(old[half+1:])
		r.want(1.1, 1.2)
	})
}
