package rebalance

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// silenceTTLs is after how many member TTLs without a first report a member counts as not reporting.
	silenceTTLs = 2
	// plannedMax bounds the moves of a round, which are held in memory.
	plannedMax = 1 << 14
	// busyKeysMax bounds [KindStatus.BusyKeys].
	busyKeysMax = 10
)

// requestState is the additional state of a kind that is rebalanced by requests.
type requestState struct {
	histories map[placement.Incarnation]*requestHistory
	// freshAt is when the window no longer includes the latest round.
	freshAt lease.Instant
	budget  restartBudget
	// arrivals has the moves of the latest round that have not arrived.
	arrivals map[placement.Identity]arrival
	// reported and secret indicate that some member has sent a report, and one with SecretKeys.
	reported, secret bool
}

// hidesKeys reports whether the status must not name the kind's keys.
func (k *kind) hidesKeys() bool {
	return k.requests != nil && (k.requests.secret || !k.requests.reported)
}

// requestWindow returns for how long a report of requests counts.
func (b *Balancer) requestWindow() time.Duration { return requestWindowTTLs * b.memberTTL }

// ReportRequests records a member's report. It ignores one that is invalid or not expected.
func (b *Balancer) ReportRequests(member placement.Incarnation, r RequestReport) {
	k := b.byName[r.Kind]
	if k == nil || k.requests == nil || !r.valid() {
		return
	}
	if h := k.requests.histories[member]; h != nil {
		h.add(r)
		k.requests.reported = true
		k.requests.secret = k.requests.secret || r.SecretKeys
	}
}

// observeRequests is [Balancer.observe] for a kind that is rebalanced by requests.
func (b *Balancer) observeRequests(in *Input, k *kind) {
	b.syncHistories(in, k)
	spread, gathering := b.measureRequests(in, k)
	k.describeLimits(in.Now, spread)
	k.status.RatesTooLow, k.status.RatesIrregular = false, false
	if k.round != nil {
		k.requests.freshAt = in.Now.Add(b.memberTTL + b.requestWindow()) // a TTL for the last moves
		if len(k.round.planned) > 0 {
			k.status.State, k.status.WaitsFor = Moving, b.slowMoves(in, k)
			return
		}
		k.round = nil
	}
	if gathering = cmp.Or(gathering, b.staleRates(in, k)); gathering != "" {
		k.uneven = false
		k.status.State, k.status.WaitsFor = Holding, cmp.Or(k.obstacle, b.slowMoves(in, k), gathering)
		return
	}
	b.planRequests(in, k, spread)
}

// planRequests sets the state of a kind whose rates can be trusted, and starts a round if one is due.
func (b *Balancer) planRequests(in *Input, k *kind, spread *requestSpread) {
	budget, imbalance := &k.requests.budget, spread.imbalance()
	budget.judge(imbalance)
	spread.judgeTrials(in.Now)
	spread.setCeilings()
	onTrial := k.describeLimits(in.Now, spread)

	// A plan that takes longer than a window would act on old rates.
	limit := int(min(plannedMax, 1+float64(b.settings.Rate)*b.requestWindow().Seconds()))
	transfers := spread.plan(limit)
	wait := rest{budget.emptyAt, "its budget of restarts to refill"}
	switch {
	case len(transfers) > 0:
	case k.status.Uneven > 0 && len(k.status.NotRising) > 0:
		wait = onTrial // it has not expired, so no round starts
	default:
		k.status.Uneven = 0 // as even as its keys allow, or as far as the rates show
		k.status.RatesTooLow = spread.idle && len(spread.members) > 0
		k.status.RatesIrregular = spread.irregular()
	}
	if b.decide(in, k, wait) {
		k.round, k.requests.arrivals = newRequestRound(in.View, k.status.Name, spread, transfers)
		spread.startTrials(in.Now, b.budgetPeriod())
		budget.charge(in.Now, b.budgetPeriod(), spread.cost(transfers), imbalance)
	}
	switch {
	case k.status.WaitsFor != "":
	case k.status.RatesTooLow:
		k.status.WaitsFor = "a member to serve one request a second: the rates are too low to judge"
	case k.status.RatesIrregular:
		k.status.WaitsFor = "steadier or higher request rates: they are too irregular to judge"
	}
}

// describeLimits records in the status what the budget and the trials prevent. It returns the wait
// for one of the members that it names.
func (k *kind) describeLimits(now lease.Instant, s *requestSpread) (onTrial rest) {
	k.status.BudgetUsedUp = now < k.requests.budget.emptyAt
	k.status.NotRising = nil
	for _, m := range s.members {
		if m.trial.overdue && !s.idle && s.deviation(m) < -s.within {
			k.status.NotRising = append(k.status.NotRising, m.ID)
			onTrial = rest{m.trial.until, fmt.Sprintf("%s to serve the keys that it last got", m.ID)}
		}
	}
	return onTrial
}

// syncHistories keeps a history for each of the kind's members, and discards old reports.
func (b *Balancer) syncHistories(in *Input, k *kind) {
	old := k.requests.histories
	k.requests.histories = make(map[placement.Incarnation]*requestHistory, len(k.hosts.list))
	for _, host := range k.hosts.list {
		inc := host.member.Incarnation
		h := old[inc]
		if h == nil {
			h = &requestHistory{since: in.Now}
		}
		h.dropBefore(in.Now.Add(-b.requestWindow()))
		k.requests.histories[inc] = h
	}
}

// staleRates says what the kind waits for if identities have changed their owners within the window.
func (b *Balancer) staleRates(in *Input, k *kind) string {
	if in.Now < k.requests.freshAt {
		return "request rates that reflect the latest moves" + left(in.Now, k.requests.freshAt)
	}
	c := k.hosts.lastChange()
	if freshAt := c.at.Add(b.requestWindow()); in.Now < freshAt {
		return "the members' request rates after " + c.what + left(in.Now, freshAt)
	}
	return ""
}

// measureRequests returns the distribution of the kind's requests, and records it in the status.
// gathering says what the kind waits for if a member has only begun to report.
func (b *Balancer) measureRequests(in *Input, k *kind) (spread *requestSpread, gathering string) {
	name := k.status.Name
	k.status.Members, k.status.NotReporting = nil, nil
	var reporters []*requestMember
	for _, m := range k.participants(in.View) {
		h := k.requests.histories[m.Incarnation]
		readyAt := h.since.Add(b.requestWindow())
		switch {
		case len(h.samples) == 0 && in.Now >= h.since.Add(silenceTTLs*b.memberTTL):
			k.status.NotReporting = append(k.status.NotReporting, m.ID)
		case in.Now < readyAt:
			gathering = fmt.Sprintf("more request rates from %s%s", m.ID, left(in.Now, readyAt))
		}
		if len(h.samples) >= samplesMin {
			reporters = append(reporters, newRequestMember(in.View, name, m, h))
		}
		owned := in.View.MemberKindLoad(m.Incarnation, name)
		k.status.Members = append(k.status.Members, MemberStatus{Member: m, Owned: owned, Share: owned})
	}
	spread = newRequestSpread(reporters, b.settings.Within)
	k.describeRequests(spread)
	return spread, gathering
}

// describeRequests adds the rates and the busy keys to the status.
func (k *kind) describeRequests(s *requestSpread) {
	k.status.Uneven = 0
	var busy []BusyKey
	i := 0
	for _, m := range s.members {
		for k.status.Members[i].Member != m.Member { // both lists have the same order
			i++
		}
		status := &k.status.Members[i]
		status.HasRequests, status.RequestRate, status.RequestShare = true, m.rate, s.share(m)
		if s.idle {
			status.RequestShare = m.rate
		}
		if m.over || m.under {
			k.status.Uneven++
		}
		if s.filled(m) {
			key := BusyKey{Member: m.ID, Rate: m.keys[0].rate}
			if !k.hidesKeys() {
				key.Key = m.keys[0].key
			}
			busy = append(busy, key)
		}
	}
	slices.SortStableFunc(busy, func(a, b BusyKey) int { return cmp.Compare(b.Rate, a.Rate) })
	k.status.BusyKeys = busy[:min(len(busy), busyKeysMax)]
}
