package lookupclient

import (
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/workpool"
)

// hostedKind is a Kind with its defaults, and the state that the kind's activations on one member share.
type hostedKind struct {
	Kind
	table  *activationTable
	pool   workpool.Pool   // runs the calls of Activate
	starts activationList  // calls of Activate that the leader has yet to learn of
	recent recencyList     // activations that may become idle or be evicted
	unused unusedQueue     // placements without an activation
	slots  deactivateSlots // limits the calls of Deactivate
	saves  *saveTimes      // nil without MemberConfig.HandOver or Deactivate

	gateConfig gate.Config

	stoppedOnLoad       recentStops // only the member's loop uses it
	warnedOfAlarmOnLoad atomic.Bool // that warning is logged once for each kind
	stateKind           *stateKind  // for the kind's State, if it has one

	metrics *kindMetrics // nil without Config.MeterProvider
}

func newHostedKind(t *activationTable, name string, k Kind) *hostedKind {
	return &hostedKind{
		Kind:  k,
		table: t,
		pool:  workpool.Pool{Kind: name, Limit: k.MaxActivating, Workers: t.host.tasks},
		slots: deactivateSlots{reserved: map[*Activation]time.Time{}},

		gateConfig: newGateConfig(k, t.host),
		stateKind:  newStateKind(k, t.host),
	}
}
