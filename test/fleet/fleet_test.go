package fleet

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

var (
	members = flag.Int("members", 12, "members of the fleet")
	seeds   = flag.Int("seeds", longtest.Rounds(5, 1), "seeds for each test")
)

// Every member hosts both kinds. A fleet has many carts and few indexes.
const (
	cart  = "cart"
	index = "index"
)

// setup describes a cluster before any member joins.
type setup struct {
	servers  int                     // zero means one
	settings lookupclient.KindUpdate // of both kinds
}

// fleet is a cluster, its members, and the identities that its users request.
type fleet struct {
	*activations
	t       *testing.T
	cluster *lookuptest.Cluster
	random  *rand.Rand
	// configure, if set, may change the configuration of each member that joins.
	configure func(*lookupclient.MemberConfig)

	live    []string // oldest first
	weights map[string]float64
	ids     []placement.Identity
}

// run calls test with an empty fleet in virtual time, once for each seed.
func run(t *testing.T, s setup, test func(*fleet)) {
	first := testseed.Get(t)
	for i := range uint64(*seeds) {
		synctest.Test(t, func(t *testing.T) {
			f := &fleet{
				activations: newActivations(),
				t:           t,
				cluster:     lookuptest.Start(t, lookuptest.Config{Servers: cmp.Or(s.servers, 1)}),
				random:      rand.New(rand.NewPCG(first+i, 0)),
				weights:     map[string]float64{},
			}
			s.settings.Attempts = placement.AttemptsDefault // an update must not be empty
			for _, kind := range []string{cart, index} {
				_, err := f.cluster.Client().SetKind(t.Context(), kind, s.settings)
				f.must(err)
			}
			test(f)
		})
	}
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// atMost logs a figure, and fails the test if it exceeds the limit.
func (f *fleet) atMost(what string, got, limit float64) {
	f.t.Helper()
	if got <= limit {
		f.t.Logf("%s: %.2f", what, got)
	} else {
		f.t.Errorf("%s: got %.2f, want at most %.2f", what, got, limit)
	}
}

// join starts a member.
func (f *fleet) join(name string) {
	kind := lookupclient.Kind{Run: func(a *lookupclient.Activation) { f.host(name, a) }}
	config := lookupclient.MemberConfig{
		Name:   placement.MemberID(name),
		Weight: 1,
		Kinds:  map[string]lookupclient.Kind{cart: kind, index: kind},
	}
	if f.configure != nil {
		f.configure(&config)
	}
	f.cluster.Join(config)
	f.live = append(f.live, name)
	f.weights[name] = float64(config.Weight)
}

// joinNew starts n members with new names.
func (f *fleet) joinNew(n int) {
	for range n {
		f.join(fmt.Sprintf("pod-%08x", f.random.Uint32()))
	}
}

// stop shuts a member down gracefully.
func (f *fleet) stop(name string) {
	f.forget(name)
	f.must(f.cluster.Member(name).Leave(f.t.Context()))
}

// forget removes a member from the live ones.
func (f *fleet) forget(name string) {
	f.live = slices.DeleteFunc(slices.Clone(f.live), func(other string) bool { return other == name })
}

// add returns n new identities, which request asks for from now on.
func (f *fleet) add(kind string, n int) []placement.Identity {
	ids := make([]placement.Identity, n)
	for i := range ids {
		ids[i] = placement.Identity{Kind: kind, Key: fmt.Sprint(f.random.Uint64())}
	}
	f.ids = append(f.ids, ids...)
	return ids
}

// request places the identities that do not run, in random order, and lets a second pass.
func (f *fleet) request() {
	f.t.Helper()
	synctest.Wait()
	stopped := slices.DeleteFunc(slices.Clone(f.ids), func(id placement.Identity) bool { return f.find(id).member != "" })
	f.random.Shuffle(len(stopped), func(i, j int) { stopped[i], stopped[j] = stopped[j], stopped[i] })
	for ids := range slices.Chunk(stopped, 200) {
		results, err := f.cluster.Client().PlaceAll(f.t.Context(), ids)
		f.must(err)
		for _, r := range results {
			f.must(r.Err)
		}
	}
	time.Sleep(time.Second)
}

// shares returns the shares of each live member, if each identity counts as much as cost says.
func (f *fleet) shares(cost func(placement.Identity) float64) []float64 {
	sums := f.sumByMember(cost)
	var total, weights float64
	for _, name := range f.live {
		total += sums[name]
		weights += f.weights[name]
	}
	shares := make([]float64, len(f.live))
	for i, name := range f.live {
		shares[i] = sums[name] / (total * f.weights[name] / weights)
	}
	return shares
}

// ofKind returns a cost that counts the identities of a kind.
func ofKind(kind string) func(placement.Identity) float64 {
	return func(id placement.Identity) float64 {
		if id.Kind == kind {
			return 1
		}
		return 0
	}
}
