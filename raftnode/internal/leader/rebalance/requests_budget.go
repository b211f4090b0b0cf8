package rebalance

import (
	"cmp"
	"time"

	"github.com/berth/berth/raftnode/lease"
)

// budgetWindows is in how many windows a kind earns one restart of each identity, which is also the
// most that it can save. It is two hours by default.
const budgetWindows = 120

func (b *Balancer) budgetPeriod() time.Duration { return budgetWindows * b.requestWindow() }

// restartBudget limits the restarts of a kind that is rebalanced by requests. Judging each round,
// as [progress] does, is not enough: if the load keeps shifting, every round seems to gain a little.
// The zero value is a full budget.
type restartBudget struct {
	// emptyAt is when the balance was or will be zero. No round starts earlier.
	emptyAt lease.Instant
	// charged is by how much the latest round has postponed emptyAt, until that round is judged.
	charged time.Duration
	// imbalance is the one with which that round began.
	imbalance float64
}

// charge pays for a round that restarts a part of the kind. It may overdraw the budget.
func (b *restartBudget) charge(now lease.Instant, period time.Duration, part, imbalance float64) {
	full := now.Add(-period)
	b.charged, b.imbalance = time.Duration(part*float64(period)), imbalance
	b.emptyAt = max(full, cmp.Or(b.emptyAt, full)).Add(b.charged)
}

// judge makes the latest round free if it has halved the imbalance. Only the first call after a
// round counts.
func (b *restartBudget) judge(imbalance float64) {
	if imbalance < b.imbalance/2 {
		b.emptyAt = b.emptyAt.Add(-b.charged)
	}
	b.charged = 0
}

// cost returns the part of the kind that transfers restart. A busy key counts by its requests.
func (s *requestSpread) cost(transfers []transfer) (part float64) {
	for _, t := range transfers {
		part += float64(t.count) * max(1/s.identities, t.rate/s.rate)
	}
	return part
}
