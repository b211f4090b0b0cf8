package fleet

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

const benchIdentities, benchCallers = 3200, 64

// placeBench is a cluster in real time, whose members host a kind named after each strategy.
type placeBench struct {
	*testing.B
	cluster *lookuptest.Cluster
	rounds  int
}

// BenchmarkPlace compares the rate of confirmed placements of balanced with the default's, on three
// servers. It alternates between them, and reports the median ratio. Run it with -benchtime 9x.
func BenchmarkPlace(b *testing.B) {
	for _, members := range []int{3, 1000} {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) {
			p := &placeBench{B: b, cluster: lookuptest.Start(b, lookuptest.Config{MemberTTL: time.Minute})}
			for i := range members {
				p.join(fmt.Sprint("m", i))
			}
			p.setStrategy("balanced", "balanced")
			var rates, fresh, displaced []float64
			for b.Loop() {
				rate := p.rate(p.newIdentities("rendezvous"))
				rates = append(rates, rate)
				fresh = append(fresh, p.rate(p.newIdentities("balanced"))/rate)
				rate = p.rate(p.displacedIdentities("rendezvous"))
				displaced = append(displaced, p.rate(p.displacedIdentities("balanced"))/rate)
			}
			b.ReportMetric(median(rates), "default/s")
			b.ReportMetric(median(fresh), "new-ratio")
			b.ReportMetric(median(displaced), "displaced-ratio")
		})
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func (p *placeBench) join(name string) *lookupclient.Member {
	kinds := map[string]lookupclient.Kind{"rendezvous": {}, "balanced": {}}
	// Cluster.Join would add a host for each member, and update the links between all hosts each time.
	config := lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":9000", Kinds: kinds}
	m, err := p.cluster.Client().Join(p.Context(), config)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(m.Close)
	return m
}

func (p *placeBench) setStrategy(kind, strategy string) {
	if _, err := p.cluster.Client().SetKind(p.Context(), kind, lookupclient.KindUpdate{Strategy: strategy}); err != nil {
		p.Fatal(err)
	}
}

func (p *placeBench) newIdentities(kind string) []placement.Identity {
	p.rounds++
	ids := make([]placement.Identity, benchIdentities)
	for i := range ids {
		ids[i] = placement.Identity{Kind: kind, Key: fmt.Sprint(p.rounds, "-", i)}
	}
	return ids
}

// displacedIdentities returns identities whose owner has just left.
func (p *placeBench) displacedIdentities(kind string) []placement.Identity {
	ids := p.newIdentities(kind)
	name := fmt.Sprint("leaving", p.rounds)
	member := p.join(name)
	p.setStrategy(kind, "prefer-local")
	p.place(ids, lookupclient.PlaceOptions{Near: placement.Near{Member: placement.MemberID(name)}})
	p.setStrategy(kind, kind)
	if err := member.Leave(p.Context()); err != nil {
		p.Fatal(err)
	}
	return ids
}

// rate places identities, and returns how many it placed per second.
func (p *placeBench) rate(ids []placement.Identity) float64 {
	// With 1,000 members in this process, a collection takes almost as long as a turn. About one falls in
	// each round, so it could keep hitting the same strategy.
	runtime.GC()
	begin := time.Now()
	p.place(ids, lookupclient.PlaceOptions{})
	return float64(len(ids)) / time.Since(begin).Seconds()
}

func (p *placeBench) place(ids []placement.Identity, options lookupclient.PlaceOptions) {
	client := p.cluster.Client()
	var callers sync.WaitGroup
	for part := range slices.Chunk(ids, len(ids)/benchCallers) {
		callers.Go(func() {
			for _, id := range part {
				if _, _, err := client.PlaceWith(p.Context(), id, options); err != nil {
					p.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
}
