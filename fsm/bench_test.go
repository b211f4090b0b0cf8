package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func benchMachine(b testing.TB, members int) *Machine {
	m := New(snapshot.Empty())
	if _, err := m.Apply(1, 1, EncodeStart(Start{ClusterID: "C", Seed: 1})); err != nil {
		b.Fatal(err)
	}
	var joins [][]byte
	for i := range members {
		c, err := Encode(Command{Body: &Join{placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "h:1", Kinds: []string{"shipment"}}}})
		if err != nil {
			b.Fatal(err)
		}
		joins = append(joins, c)
	}
	if _, err := m.Apply(2, 1, AppendEntry(nil, Batch{Term: 1}, joins)); err != nil {
		b.Fatal(err)
	}
	return m
}

// BenchmarkStrategies measures a Place over 16 members for each strategy, in batches of 500,
// including decoding and publishing.
func BenchmarkStrategies(b *testing.B) {
	const batch, entries = 500, 200
	for _, strategy := range placement.StrategyNames() {
		b.Run(strategy, func(b *testing.B) {
			var setup [][]byte
			for _, body := range []Body{
				&RegisterServer{snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: FeatureLevel}},
				&SetFeatureLevel{FeatureLevel},
				&SetKind{Kind: "shipment", Settings: placement.KindSettings{Strategy: strategy}},
			} {
				c, err := Encode(Command{Body: body})
				if err != nil {
					b.Fatal(err)
				}
				setup = append(setup, c)
			}
			var log [][]byte
			for e := range entries {
				var places [][]byte
				for i := range batch {
					id := placement.Identity{Kind: "shipment", Key: fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(e*batch+i)*2654435761, e*batch+i)}
					c, _ := Encode(Command{Body: &Place{Identity: id}})
					places = append(places, c)
				}
				log = append(log, AppendEntry(nil, Batch{Term: 1}, places))
			}
			begin := func() *Machine {
				m := benchMachine(b, 16)
				if _, err := m.Apply(3, 1, AppendEntry(nil, Batch{Term: 1}, setup)); err != nil {
					b.Fatal(err)
				}
				return m
			}
			b.ReportAllocs()
			m, n := begin(), 0
			for b.Loop() {
				if n == entries {
					b.StopTimer()
					m, n = begin(), 0
					b.StartTimer()
				}
				if _, err := m.Apply(uint64(4+n), 1, log[n]); err != nil {
					b.Fatal(err)
				}
				m.Publish()
				n++
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*batch), "ns/command")
		})
	}
}
