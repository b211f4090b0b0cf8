package fsm

import (
	"bytes"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func oneOfEachRebalancer() []Command {
	return []Command{
		{Body: &SetRebalancer{Settings: placement.RebalancerSettings{Paused: true, Rate: 1, AtOnce: 2, Within: 3, HoldBackMs: 400}}},
		{Body: &SetRebalancer{Resume: true, DefaultHoldBack: true}},
		{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Rebalance: true}}}, {Body: &SetKind{Kind: "cart", Unset: KindUnset{Rebalance: true}}},
	}
}

func TestSetRebalancer(t *testing.T) {
	m, index := New(snapshot.Empty()), uint64(0)
	apply := func(entry []byte) *Output {
		t.Helper()
		index++
		out, err := m.Apply(index, 1, entry)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	do := func(body Body, want placement.Verdict) {
		t.Helper()
		c, err := Encode(Command{Body: body})
		if err != nil {
			t.Fatal(err)
		}
		if got := apply(AppendEntry(nil, Batch{Term: 1}, [][]byte{c})).Results[0].Verdict; got != want {
			t.Fatalf("%+v: %v, want %v", body, got, want)
		}
	}
	apply(EncodeStart(Start{Server: "s1", ClusterID: "c", Seed: 1, Time: 1}))
	do(&RegisterServer{snapshot.Server{Name: "s1", Incarnation: "i", FeatureLevel: LifecycleLevel}}, placement.Done)
	commands := oneOfEachRebalancer()
	for _, c := range commands {
		do(c.Body, placement.LevelNotReached)
	}
	do(&SetFeatureLevel{LifecycleLevel}, placement.Done)
	do(&SetKind{Kind: "cart", Settings: placement.KindSettings{RebalanceBy: placement.RebalanceByRequests}}, placement.LevelNotReached)
	do(commands[0].Body, placement.Done)
	do(commands[0].Body, placement.Already)
	do(commands[2].Body, placement.Done)
	do(&SetKind{Kind: "cart", Settings: placement.KindSettings{Attempts: 2}}, placement.Done)
	do(&SetRebalancer{Settings: placement.RebalancerSettings{Rate: 9}}, placement.Done)

	check := func(v *snapshot.View, want placement.RebalancerSettings, kinds ...string) {
		t.Helper()
		var file bytes.Buffer
		if err := v.Encode(&file); err != nil {
			t.Fatal(err)
		}
		v, err := snapshot.Decode(&file)
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Collect(v.RebalancedKinds()); v.Cluster.Rebalancer != want || !slices.Equal(got, kinds) || v.KindSettings("cart").Attempts != 2 {
			t.Errorf("%+v for kinds %v, want %+v for %v", v.Cluster.Rebalancer, got, want, kinds)
		}
	}
	check(m.Publish(), placement.RebalancerSettings{Paused: true, Rate: 9, AtOnce: 2, Within: 3, HoldBackMs: 400}, "cart")
	do(commands[1].Body, placement.Done)
	do(commands[3].Body, placement.Done)
	check(m.Publish(), placement.RebalancerSettings{Rate: 9, AtOnce: 2, Within: 3})
}
