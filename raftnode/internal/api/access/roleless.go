package access

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// ReconnectTime is how long a running caller may take to connect to a server again, after that server
// has restarted or refused it. A member needs up to 10 s, and a client with TLS up to 12 s.
const ReconnectTime = 15 * time.Second

// rolelessMax limits the callers that a [Guard] retains for [Guard.RefusedWithoutRole].
const rolelessMax = 100

// rolelessCallers holds when each caller was last refused for lack of a role. A member closes its
// connection after a refusal, so the open connections do not show it.
type rolelessCallers struct {
	mu      sync.Mutex
	refused map[string]time.Time // by ID
}

func (r *rolelessCallers) record(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evictGone()
	if _, known := r.refused[id]; known || len(r.refused) < rolelessMax {
		r.refused[id] = time.Now()
	}
}

// evictGone deletes the callers that would have tried again by now. The caller holds mu.
func (r *rolelessCallers) evictGone() {
	maps.DeleteFunc(r.refused, func(_ string, at time.Time) bool { return time.Since(at) >= ReconnectTime })
}

// RefusedWithoutRole returns the sorted IDs of the callers that g has refused for lack of a role in the
// past [ReconnectTime].
func (g *Guard) RefusedWithoutRole() []string {
	r := &g.roleless
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evictGone()
	return slices.Sorted(maps.Keys(r.refused))
}
