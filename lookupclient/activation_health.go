package lookupclient

import (
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file is the table's part of a service's health check. A member whose check fails is sick: it rejects
// new activations, and releases the ones that it has. Package healthcheck decides when.

// setAdmission makes the table call admit before it starts an activation. Any goroutine may call setAdmission.
func (t *activationTable) setAdmission(admit func(healthcheck.Placement) error) {
	t.host.post(func() { t.admit = admit })
}

// failIfSick reports a new activation as failed if the member is sick, and returns whether it did. The check
// comes before the kind's queue, because on a sick member all running calls of Kind.Activate may hang.
func (t *activationTable) failIfSick(p reports.Key, kind *hostedKind) bool {
	if t.admit == nil {
		return false
	}
	err := t.admit(healthcheck.Placement{Identity: p.Identity, Epoch: p.Epoch})
	if err == nil {
		return false
	}
	t.notifyWaiters(p.Identity, activationResult{err: err})
	kind.metrics.failed()
	t.endEpoch(p, reports.Failed, err.Error())
	return true
}

// activeByKind returns the activations that admit requests, the most recently used first. Any goroutine may
// call it.
func (t *activationTable) activeByKind() map[string][]healthcheck.Activation {
	t.mu.RLock()
	all := slices.Collect(maps.Values(t.activations))
	t.mu.RUnlock()

	var active []*checkedActivation
	for _, a := range all {
		if a.state() == stateActive && a.stopCause() == nil {
			active = append(active, &checkedActivation{a, a.lastUse()})
		}
	}
	slices.SortFunc(active, func(x, y *checkedActivation) int { return y.lastUse.Compare(x.lastUse) })
	byKind := map[string][]healthcheck.Activation{}
	for _, x := range active {
		kind := x.a.Identity.Kind
		byKind[kind] = append(byKind[kind], x)
	}
	return byKind
}

// lastUse returns when the activation was last in use. It returns the zero time if the kind has neither an
// IdleTimeout nor a MaxResident, because the table then records no uses.
func (a *Activation) lastUse() time.Time {
	if a.Kept() || a.gate.HasRequests() {
		return time.Now()
	}
	entry := a.recency.Load()
	if entry == nil {
		return time.Time{}
	}
	a.kind.recent.mu.Lock()
	defer a.kind.recent.mu.Unlock()
	return entry.Value.(*recency).at
}

// checkedActivation implements [healthcheck.Activation].
type checkedActivation struct {
	a       *Activation
	lastUse time.Time
}

func (c *checkedActivation) Placement() healthcheck.Placement {
	return healthcheck.Placement{Identity: c.a.Identity, Epoch: c.a.Epoch}
}

func (c *checkedActivation) HasStopped() bool { return c.a.state() == stateStopped }

func (c *checkedActivation) Release() {
	t := c.a.kind.table
	t.host.post(func() {
		t.stops.endJobWait(c.a) // a sick member does not wait for jobs
		if c.a.state() == stateActive {
			t.stops.scheduleStop(c.a, ErrStopRequested) // to the application, this is a move
		}
	})
}
