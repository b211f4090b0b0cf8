package leader

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// liveness is what the leader knows about an incarnation.
type liveness uint8

const (
	ended      liveness = iota
	expiring            // its lease is about to expire
	silent              // it is not connected, or its renewal is late
	responding          // it is connected, and renews its lease
)

// outageDetector finds the kinds with a minimum of members whose members were all down at once. The
// state machine cannot: if one member is back before the others' leases expire, the log shows the
// same as for a rolling update.
type outageDetector struct {
	kinds map[string]*kindOutage // only step uses it
	// waiting holds the number of responding members of each kind that must wait for more.
	waiting   atomic.Pointer[map[string]int]
	proposing serialTask
}

// kindOutage is the state of one kind that has started.
type kindOutage struct {
	// witnesses are the kind's members as of the last step in which one of the previous witnesses
	// responded. So a member that joins while all others are down does not become one.
	witnesses []placement.Incarnation
	expired   bool // since then, the lease of a witness has expired
}

// begin records the members with which a tenure starts.
func (o *outageDetector) begin(v *snapshot.View) {
	o.step(v, func(placement.Incarnation) liveness { return silent })
}

// step updates the waiting kinds, and returns the commands that replicate their waiting.
func (o *outageDetector) step(v *snapshot.View, livenessOf func(placement.Incarnation) liveness) (commands []fsm.Body) {
	kinds, waiting := map[string]*kindOutage{}, map[string]int{}
	for kind := range v.KindsWithMinimum() {
		if v.AwaitsMembers(kind) {
			continue
		}
		k, eligible := o.kinds[kind], v.Eligible(nil, kind)
		if k == nil {
			k = &kindOutage{}
		}
		kinds[kind] = k
		best := k.observe(livenessOf)
		if best == responding || (best == ended && !k.expired) {
			k.restart(v, kind)
			continue
		}
		if !k.expired {
			continue // after a leader change, for example, they are all silent for a moment
		}
		minimum, registered := int(v.KindSettings(kind).MinMembers), len(eligible)
		up := len(slices.DeleteFunc(eligible, func(m *placement.Member) bool { return livenessOf(m.Incarnation) != responding }))
		if up >= minimum {
			k.restart(v, kind)
			continue
		}
		waiting[kind] = up
		// While a witness is alive, it may yet respond.
		if best == ended && registered < minimum && v.Cluster.FeatureLevel >= fsm.OfferLevel {
			commands = append(commands, &fsm.AwaitMembers{Kind: kind})
		}
	}
	o.kinds = kinds
	o.waiting.Store(&waiting)
	return commands
}

// observe returns the best liveness among the witnesses, and records an expiry.
func (k *kindOutage) observe(livenessOf func(placement.Incarnation) liveness) (best liveness) {
	for _, inc := range k.witnesses {
		l := livenessOf(inc)
		k.expired = k.expired || l == expiring
		best = max(best, l)
		if best == responding {
			break
		}
	}
	return best
}

// restart makes the kind's current members its witnesses.
func (k *kindOutage) restart(v *snapshot.View, kind string) {
	k.witnesses, k.expired = k.witnesses[:0], false
	settings := v.KindSettings(kind)
	for m := range v.Members() {
		if _, missing := settings.Missing(m); !missing && m.State.Alive() && m.Hosts(kind) {
			k.witnesses = append(k.witnesses, m.Incarnation)
		}
	}
}

// outageStep runs a step of the outage detector.
func (d *Driver) outageStep(ctx context.Context) {
	v := d.group.View()
	commands := d.outages.step(v, func(inc placement.Incarnation) liveness {
		if m := v.Incarnation(inc); m == nil || !m.State.Alive() {
			return ended
		}
		switch left := d.LeaseLeft(inc); {
		case left <= clockTick:
			return expiring
		case left < d.config.MemberTTL*2/3 || !d.Attached(inc): // members renew after a quarter
			return silent
		}
		return responding
	})
	if len(commands) > 0 {
		d.outages.proposing.start(&d.tasks, func() {
			// A later step repeats a command that was lost.
			proposeAll(ctx, d.Offers, commands...)
		})
	}
}

// Outage reports whether all members of a kind were down at once, so that it must wait for its
// minimum of members, although the view does not say so. members is how many are back. Outage takes
// no lock.
func (d *Driver) Outage(kind string) (members int, waits bool) { return d.outages.waits(kind) }

func (o *outageDetector) waits(kind string) (members int, waits bool) {
	if waiting := o.waiting.Load(); waiting != nil {
		members, waits = (*waiting)[kind]
	}
	return members, waits
}
