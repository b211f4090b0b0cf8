package fleet

import (
	"sync"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// activations records what the members really run. It is safe for concurrent use.
type activations struct {
	mu      sync.Mutex
	running map[placement.Identity]activation
	starts  map[placement.Identity]int
}

type activation struct {
	member string
	epoch  placement.Epoch
}

func newActivations() *activations {
	return &activations{running: map[placement.Identity]activation{}, starts: map[placement.Identity]int{}}
}

// host records an activation until it stops.
func (r *activations) host(member string, a *lookupclient.Activation) {
	r.mu.Lock()
	r.running[a.Identity] = activation{member, a.Epoch}
	r.starts[a.Identity]++
	r.mu.Unlock()

	<-a.Context().Done()

	r.mu.Lock()
	delete(r.running, a.Identity)
	r.mu.Unlock()
}

// find returns the activation of an identity, or the zero value if it does not run.
func (r *activations) find(id placement.Identity) activation {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running[id]
}

// sumByMember adds up the costs of each member's identities.
func (r *activations) sumByMember(cost func(placement.Identity) float64) map[string]float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	sums := map[string]float64{}
	for id, a := range r.running {
		sums[a.member] += cost(id)
	}
	return sums
}

// restarts returns how often an identity has restarted so far, on average.
func (r *activations) restarts() float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	total := 0
	for _, n := range r.starts {
		total += n - 1
	}
	return float64(total) / float64(len(r.starts))
}
