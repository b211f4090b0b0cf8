package rebalance

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// doublingsMax is how often a backoff doubles.
	doublingsMax = 6
	// creditMax is how many moves of a kind may fail in a row before it backs off.
	creditMax = 16
)

// kind is the state of one rebalanced kind.
type kind struct {
	status KindStatus

	hosts    hostTracker
	obstacle string // what the kind has to wait for even if it is in a round
	// weights are those of the latest observation. They are nil if no load figures are in use.
	weights   map[placement.Incarnation]uint32
	uneven    bool
	unevenAt  lease.Instant      // when uneven became true
	restUntil lease.Instant      // no round starts earlier
	restsFor  string             // why
	backoffs  int                // since moves last arrived reliably
	credit    int                // grows with each move that arrives, and shrinks with each that fails
	failedTo  placement.MemberID // the target of the latest move that failed
	round     *round             // nil unless the kind is Moving
	progress  progress
	requests  *requestState // nil unless the kind is rebalanced by requests
}

// prepare follows the kind's members, ends a round that cannot continue, and sets the weights.
func (b *Balancer) prepare(in *Input, k *kind) {
	name, v := k.status.Name, in.View
	if k.hosts.update(in, name, b.holdBack(), b.memberTTL) {
		k.round, k.restUntil, k.backoffs = nil, 0, 0 // what made moves fail may be gone
		k.progress = progress{}
		if k.requests != nil {
			k.requests.budget = restartBudget{}
		}
	}
	k.obstacle = b.obstacle(in, k)
	stuck := k.round != nil && k.round.idleSweeps >= idleSweepsMax
	if k.credit <= 0 || stuck {
		k.restsFor = "a backoff, because nothing could move"
		if k.credit <= 0 {
			k.restsFor = fmt.Sprintf("a backoff, because moves failed, the latest one to %s", k.failedTo)
		}
		k.backoffs++
		k.restUntil = in.Now.Add(b.holdBack() << min(k.backoffs, doublingsMax))
		k.round, k.credit = nil, creditMax
	}
	if k.obstacle != "" {
		k.round = nil
	}
	if k.round == nil && k.requests == nil {
		k.weights = b.figures.weights(k.participants(v), func(m *placement.Member) uint32 { return v.MemberKindLoad(m.Incarnation, name) })
	}
}

// participants returns the members that identities may move to and from, sorted by name.
func (k *kind) participants(v *snapshot.View) []*placement.Member {
	return slices.DeleteFunc(v.Eligible(nil, k.status.Name), func(m *placement.Member) bool {
		return m.Health(k.status.Name) != placement.Healthy || k.hosts.onProbation(m.Incarnation)
	})
}

// weight returns the weight with which a member takes part in the kind, or zero.
func (k *kind) weight(m *placement.Member) uint32 {
	switch {
	case k.hosts.onProbation(m.Incarnation):
		return 0
	case k.weights != nil:
		return k.weights[m.Incarnation]
	}
	return m.Weight
}

// observe brings the kind's status up to date, and starts or completes a round.
func (b *Balancer) observe(in *Input, balance *fsm.Balance, k *kind) {
	k.status.Resting = false
	if k.requests != nil {
		b.observeRequests(in, k)
		return
	}
	if r := k.round; r != nil {
		if b.measure(in, balance, k, b.roundTolerance()) > 0 && r.left > 0 {
			k.status.State, k.status.WaitsFor = Moving, b.slowMoves(in, k)
			return
		}
		k.round, k.uneven = nil, false
		if k.weights != nil { // one window for the figures to catch up, and one to collect them
			k.restUntil, k.restsFor = in.Now.Add(2*b.window()), "load figures that reflect the latest moves"
			k.progress.judgeAt, k.progress.result = k.restUntil, k.status.Members
		}
	}
	b.measure(in, balance, k, fsm.Tolerance{Within: b.settings.Within})
	if k.weights == nil { // counts are exact, so every move helps
		k.progress = progress{}
	}
	k.progress.forgiveDrift(k.status.Members, b.settings.Within)
	imbalance := loadImbalance(k.status.Members)
	k.progress.judge(in.Now, imbalance, k.status.Uneven == 0, b.window())
	if b.decide(in, k, rest{k.progress.until, "a backoff, because the latest moves did not even out the load"}) {
		k.progress.imbalance = imbalance
		k.round = newRound(k.status.Members)
		k.round.spareFrom = k.progress.firstMoved
	}
}

// rest is a wait after moves that did not help.
type rest struct {
	until    lease.Instant
	waitsFor string
}

// decide sets the state of a kind that has been measured and is in no round. It reports whether a
// round must start.
func (b *Balancer) decide(in *Input, k *kind, r rest) bool {
	if k.status.Uneven == 0 {
		k.uneven = false
		k.status.State, k.status.WaitsFor = Even, cmp.Or(b.slowMoves(in, k), k.hosts.leftOut)
		return false
	}
	if !k.uneven {
		k.uneven, k.unevenAt = true, in.Now
	}
	k.status.State, k.status.WaitsFor = Holding, k.obstacle
	switch {
	case k.obstacle != "":
	case in.Now < k.restUntil:
		k.status.WaitsFor = k.restsFor + left(in.Now, k.restUntil)
	case in.Now < r.until:
		k.status.Resting = true
		k.status.WaitsFor = r.waitsFor + left(in.Now, r.until)
	case in.Now < k.unevenAt.Add(b.holdBack()):
		k.status.WaitsFor = "the imbalance to last" + left(in.Now, k.unevenAt.Add(b.holdBack()))
	default:
		k.status.State = Moving
	}
	return k.status.State == Moving
}

func left(now, until lease.Instant) string {
	return fmt.Sprintf(" (%v left)", (until.Sub(now) + time.Second - 1).Truncate(time.Second))
}

// obstacle returns what the kind has to wait for even if it is in a round, or "".
func (b *Balancer) obstacle(in *Input, k *kind) string {
	v, name := in.View, k.status.Name
	switch {
	case b.settings.Paused:
		return "an operator to resume the rebalancer"
	case v.AwaitsMembers(name): // a moved identity could not be placed again
		return fmt.Sprintf("its minimum of %d members", v.KindSettings(name).MinMembers)
	}
	for _, h := range k.hosts.list {
		switch m := h.member; {
		case k.hosts.onProbation(m.Incarnation):
		case m.State.Leaving() && v.MemberKindLoad(m.Incarnation, name) > 0:
			return fmt.Sprintf("%s to drain", m.ID)
		case !m.TakesPlacements() || m.Health(name) != placement.Healthy: // it takes no part
		case !in.Connected(m.Incarnation):
			return fmt.Sprintf("%s to connect to the leader", m.ID)
		case k.requests == nil && b.figures[m.Incarnation].gathering(in.Now, b.window()):
			return fmt.Sprintf("more load figures from %s", m.ID)
		}
	}
	if c := k.hosts.lastChange(); in.Now < c.at.Add(b.holdBack()) {
		return "the members to stay unchanged after " + c.what + left(in.Now, c.at.Add(b.holdBack()))
	}
	return ""
}

// recordOutcome counts a move of the kind that has ended.
func (k *kind) recordOutcome(to placement.MemberID, arrived bool) {
	switch {
	case !arrived:
		k.credit, k.failedTo = k.credit-1, to
	case k.credit < creditMax:
		k.credit++
	default:
		k.backoffs = 0
	}
}

// measure records the kind's distribution in its status, and returns the number of members that are
// outside the tolerance.
func (b *Balancer) measure(in *Input, balance *fsm.Balance, k *kind, t fsm.Tolerance) int {
	spread := balance.Measure(k.status.Name, t)
	k.status.Uneven, k.status.Members = spread.Uneven, make([]MemberStatus, len(spread.Members))
	for i, m := range spread.Members {
		h := b.figures[m.Member.Incarnation]
		s := MemberStatus{
			Member:      in.View.Incarnation(m.Member.Incarnation),
			Owned:       m.Before,
			Share:       m.Share,
			LoadIgnored: h != nil && h.ignored,
		}
		s.Load, s.HasLoad = h.mean()
		k.status.Members[i] = s
	}
	return spread.Uneven
}

// syncKinds adds and drops kinds so that they match the settings in v.
func (b *Balancer) syncKinds(v *snapshot.View) {
	old := b.byName
	b.kinds, b.byName = b.kinds[:0], make(map[string]*kind, len(old))
	for name := range v.RebalancedKinds() {
		k := old[name]
		byRequests := v.KindSettings(name).RebalancesRequests()
		if k == nil || k.status.ByRequests != byRequests {
			k = &kind{status: KindStatus{Name: name, ByRequests: byRequests}, credit: creditMax}
			if byRequests {
				k.requests = &requestState{}
			}
		}
		b.kinds, b.byName[name] = append(b.kinds, k), k
	}
}
