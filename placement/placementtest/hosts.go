package placementtest

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// Hosts simulates the members of a cluster in one process, independently of any Storage. Members
// run activations on request until they are killed. Hosts records each time that two activations of
// one identity are visible concurrently.
type Hosts struct {
	mu         sync.Mutex
	alive      map[placement.MemberID]map[string]func(placement.Identity) error // kinds by member
	running    map[placement.MemberID]map[string]*hostedActivation              // by reference
	last       uint64
	begun      int
	duplicates []string
}

// beginDuration is how long an activation takes to start, so that concurrent calls overlap.
const beginDuration = 2 * time.Millisecond

// hostedActivation is one activation. It is hidden until Hosts.Act makes it visible.
type hostedActivation struct {
	id      placement.Identity
	visible bool
}

// NewHosts returns a cluster without members.
func NewHosts() *Hosts {
	return &Hosts{
		alive:   map[placement.MemberID]map[string]func(placement.Identity) error{},
		running: map[placement.MemberID]map[string]*hostedActivation{},
	}
}

// Add adds a member. kinds maps each kind that it hosts to an activation function, which rejects an
// activation by returning an error.
func (h *Hosts) Add(member placement.MemberID, kinds map[string]func(placement.Identity) error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.alive[member], h.running[member] = kinds, map[string]*hostedActivation{}
}

// Kill removes a member and all its activations.
func (h *Hosts) Kill(member placement.MemberID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.alive, member)
	delete(h.running, member)
}

// Members returns the sorted names of the live members.
func (h *Hosts) Members() (list []placement.MemberID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for m := range h.alive {
		list = append(list, m)
	}
	slices.Sort(list)
	return list
}

// Begin starts a hidden activation on a member and returns its reference.
func (h *Hosts) Begin(member placement.MemberID, id placement.Identity) (ref string, err error) {
	h.mu.Lock()
	kinds, there := h.alive[member]
	h.mu.Unlock()
	switch begin := kinds[id.Kind]; {
	case !there:
		return "", fmt.Errorf("%s is not a live member", member)
	case begin == nil:
		return "", fmt.Errorf("%s does not host the kind", member)
	default:
		if err := begin(id); err != nil {
			return "", fmt.Errorf("%s: %w", member, err)
		}
	}
	time.Sleep(beginDuration)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running[member] == nil {
		return "", fmt.Errorf("%s was killed during the activation", member)
	}
	h.last++
	h.begun++
	ref = fmt.Sprint("pid-", h.last)
	h.running[member][ref] = &hostedActivation{id: id}
	return ref, nil
}

// Act makes an activation visible. Call it after the activation has been stored.
func (h *Hosts) Act(member placement.MemberID, ref string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.running[member][ref]
	if r == nil || r.visible {
		return
	}
	r.visible = true
	for other, all := range h.running {
		for name, x := range all {
			if x.visible && x.id == r.id && x != r {
				h.duplicates = append(h.duplicates,
					fmt.Sprintf("%v is active both as %s on %s and as %s on %s", r.id, ref, member, name, other))
			}
		}
	}
}

// Stop stops an activation. It does nothing if the activation does not exist.
func (h *Hosts) Stop(member placement.MemberID, ref string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.running[member], ref)
}

// Runs reports whether member runs an activation of id under ref, visible or hidden.
func (h *Hosts) Runs(member placement.MemberID, id placement.Identity, ref string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.running[member][ref]
	return r != nil && r.id == id
}

// Begun returns the number of activations that have been started.
func (h *Hosts) Begun() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.begun
}

// Of returns the number of visible (acting) and hidden activations of id.
func (h *Hosts) Of(id placement.Identity) (acting, hidden int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, all := range h.running {
		for _, r := range all {
			switch {
			case r.id != id:
			case r.visible:
				acting++
			default:
				hidden++
			}
		}
	}
	return acting, hidden
}

// Twice returns a description of each time that two activations of one identity were visible
// concurrently.
func (h *Hosts) Twice() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.duplicates)
}
