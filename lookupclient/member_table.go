package lookupclient

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
	"github.com/berth/berth/placement"
)

// activationTable starts and stops a member's activations, and queues the reports about them. It
// knows nothing of the connection. Only the member's loop uses it, unless noted otherwise.
type activationTable struct {
	m           *Member                // never changes
	kinds       map[string]*hostedKind // never changes
	incarnation *leaseclock.Lease      // owns new activations; nil while the member is not joined
	leaving     bool                   // a Leave is stopping everything, so no activation may start

	// activations are those of incarnation, in any state. The loop holds mu to change the map, and
	// other goroutines to read it.
	mu          sync.RWMutex
	activations map[placement.Identity]*Activation
	// orphans have a callback running, but were never confirmed or belong to an ended incarnation.
	orphans map[placement.Identity]*Activation

	finished activationList // calls of Kind.Activate that have a result; workers add to it

	deferred    map[placement.Identity]*apiv1.Held               // orders that wait for a callback to return
	waiters     map[placement.Identity][]chan<- activationResult // callers that wait for an activation
	stopWaits   map[*Activation]*stopWait                        // the stops that Kind.StopTimeout limits
	reports     reports.Queue                                    // of incarnation; the loop sends them
	held        int                                              // activations that are confirmed and have not stopped
	abandonedAt time.Time                                        // when the table last gave up on a callback of an orphan
}

func newActivationTable(m *Member) *activationTable {
	t := &activationTable{
		m: m, kinds: map[string]*hostedKind{}, activations: map[placement.Identity]*Activation{}, orphans: map[placement.Identity]*Activation{},
		deferred: map[placement.Identity]*apiv1.Held{}, waiters: map[placement.Identity][]chan<- activationResult{},
		stopWaits: map[*Activation]*stopWait{},
	}
	for name, kind := range m.config.Kinds {
		t.kinds[name] = newHostedKind(t, name, kind)
	}
	return t
}

// endIncarnation discards the state of the incarnation. Activations with a running callback become
// orphans: this process does not activate their identities again until the callback returns.
func (t *activationTable) endIncarnation(cause error) {
	t.incarnation = nil
	ended := t.activations
	t.mu.Lock()
	t.activations = map[placement.Identity]*Activation{}
	t.mu.Unlock()
	clear(t.deferred)
	for _, a := range ended {
		a.endSpan(cause)
		t.orphan(a, cause)
	}
	for id := range t.waiters {
		t.notifyWaiters(id, activationResult{err: cause})
	}
	t.reports.Clear()
	t.held = 0
}

// discard ends an activation that the cluster has not confirmed.
func (t *activationTable) discard(a *Activation, cause error) {
	a.closeGate(cause)
	if a.state == stateStarting { // Kind.Activate did not succeed
		t.drop(a)
		return
	}
	t.forget(a)
	t.orphan(a, cause)
}

// forget removes a from the activations of the current incarnation, if it is one of them.
func (t *activationTable) forget(a *Activation) {
	if t.isCurrent(a) {
		t.mu.Lock()
		delete(t.activations, a.Identity)
		t.mu.Unlock()
	}
}

// drop discards a stopped activation, and starts the order that was deferred for it, if any.
func (t *activationTable) drop(a *Activation) {
	id := a.Identity
	if a.span != nil {
		a.endSpan(a.scope.Cause())
	}
	if t.orphans[id] == a {
		delete(t.orphans, id)
	}
	t.forget(a)
	if h := t.deferred[id]; h != nil && t.activations[id] == nil && t.orphans[id] == nil {
		delete(t.deferred, id)
		t.activate(h)
	}
}

// isCurrent reports whether a belongs to the current incarnation and has not been dropped.
func (t *activationTable) isCurrent(a *Activation) bool { return t.activations[a.Identity] == a }

// unreleased returns the identities that the cluster may still attribute to this incarnation.
func (t *activationTable) unreleased() []placement.Identity {
	ids := slices.Collect(maps.Keys(t.activations))
	for _, p := range t.reports.Keys() {
		ids = append(ids, p.Identity)
	}
	return ids
}

// remaining returns, in sorted order, the identities that are unreleased or still have a callback
// running, including callbacks of an earlier incarnation.
func (t *activationTable) remaining() []placement.Identity {
	ids := slices.AppendSeq(t.unreleased(), maps.Keys(t.orphans))
	slices.SortFunc(ids, placement.Identity.Compare)
	return slices.Compact(ids)
}

func keyOf(a *Activation) reports.Key { return reports.Key{Identity: a.Identity, Epoch: a.Epoch} }
