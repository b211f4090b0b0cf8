package fleet

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// Callers come as soon as the member has expired, or after the leader has scanned its identities.
func TestCrash_ReplacementIsFilled(t *testing.T) {
	run(t, balanced, func(f *fleet) {
		r := populate(f)
		for _, wait := range []time.Duration{0, time.Second} {
			victim := f.live[0]
			f.crash(victim)
			f.joinNew(1)
			time.Sleep(wait)
			r.step()
			f.atMost("shares that the replacement lacks", 1-f.shares(ofKind(cart))[*members-1], 0.2)
		}
		r.want(2.2/float64(*members), 1.1)
	})
}

// crash kills a member that owns something, and returns as soon as the cluster has expired it.
func (f *fleet) crash(name string) {
	id := f.ownedBy(name)
	f.forget(name)
	f.cluster.CutMember(name)
	f.cluster.Member(name).Close()
	time.Sleep(raftnode.MemberTTLDefault / 2)
	for f.explain(id).Placement.Member == name {
		time.Sleep(20 * time.Millisecond)
	}
}

// ownedBy returns one of a member's identities.
func (f *fleet) ownedBy(name string) placement.Identity {
	return f.ids[slices.IndexFunc(f.ids, func(id placement.Identity) bool { return f.find(id).member == name })]
}

func (f *fleet) explain(id placement.Identity) *apiv1.LookupResponse {
	req := &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key, Explain: true}
	resp, err := apiv1.NewPlacementsClient(f.cluster.Client().Conn()).Lookup(f.t.Context(), req)
	f.must(err)
	return resp
}

// An explanation predicts the owner, and afterwards names the rule that chose it.
func TestExplain_Balanced(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		populate(f)
		displaced := f.ownedBy(f.live[0])
		f.joinNew(1)
		f.stop(f.live[0])
		time.Sleep(time.Second)
		for id, reason := range map[placement.Identity]string{displaced: "emptiest", f.add(cart, 1)[0]: "emptier-of-two"} {
			before := f.explain(id).Explanation
			if before.Displaced != (id == displaced) {
				f.t.Errorf("%s: got displaced %t, want the opposite", reason, before.Displaced)
			}
			_, _, err := f.cluster.Client().Place(f.t.Context(), id)
			f.must(err)
			if got, want := f.explain(id).Placement, before.Candidates[0].Member; got.Member != want || got.Reason != reason {
				f.t.Errorf("got %s as %s, want %s as %s", got.Member, got.Reason, want, reason)
			}
		}
	})
}

func TestScaleIn(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		r.step(f.live[:*members/3]...)
		f.atMost("restarts of an identity", f.restarts(), 1.05/3)
		f.atMost("most shares on one member", slices.Max(f.shares(ofKind(cart))), 1.02)
	})
}

// sharesOf returns each live member's shares of some identities.
func (f *fleet) sharesOf(ids []placement.Identity) []float64 {
	costs := map[placement.Identity]float64{}
	for _, id := range ids {
		costs[id] = 1
	}
	return f.shares(func(id placement.Identity) float64 { return costs[id] })
}

func TestNewIdentities_Canary(t *testing.T) {
	run(t, balanced, func(f *fleet) {
		populate(f)
		f.joinNew(1)
		fresh := f.add(cart, 25**members)
		f.request()
		f.atMost("most shares of the new identities", slices.Max(f.sharesOf(fresh)), 3.5)
		f.atMost("restarts of an identity", f.restarts(), 0)
	})
}

// Most old identities are idle and are not requested again, so the new members stay the emptiest.
func TestNewIdentities_Rollout(t *testing.T) {
	runSlow(t, balanced, func(f *fleet) {
		r := populate(f)
		active, most := slices.Clip(f.ids[:len(f.ids)/10]), 0.0
		for _, name := range f.live {
			f.ids = active
			f.joinNew(1)
			fresh := f.add(cart, 25**members)
			r.step(name)
			most = max(most, slices.Max(f.sharesOf(fresh)))
		}
		f.atMost("most shares of a step's new identities", most, 3.5)
	})
}
