package rebalance

import (
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// holdBackTTLs is the default hold-back time, in member TTLs. It covers the expiry of a killed
	// member and the start of its replacement.
	holdBackTTLs = 3
	// idleIntervalMax is the longest time between steps.
	idleIntervalMax = time.Second
	// burst is for how long unused moves of the rate accumulate.
	burst = 250 * time.Millisecond
	// searchesMax is how many kinds may search for movable identities in one step.
	searchesMax = 4
)

// Input is what a [Balancer] knows about the cluster at one moment.
type Input struct {
	View *snapshot.View
	Now  lease.Instant
	// Connected reports whether a member has a stream to the leader. If one has none, it may be
	// dead, and its kinds wait.
	Connected func(placement.Incarnation) bool
}

// Balancer is the rebalancer's state for one tenure. It is not safe for concurrent use.
type Balancer struct {
	memberTTL time.Duration
	settings  placement.RebalancerSettings // with defaults
	figures   figures
	kinds     []*kind // sorted by name
	byName    map[string]*kind
	turn      int // index of the kind that gets the budget next
	moves     []*move
	spentTo   lease.Instant // the rate is used up until this time
	counts    Counts
	series    *fsm.Balance // of the latest observation, while a kind is in a round
}

// New returns a balancer for a cluster with the given member TTL, from which its times derive.
func New(memberTTL time.Duration) *Balancer {
	return &Balancer{memberTTL: memberTTL, figures: figures{}}
}

// Effective returns s with the defaults filled in.
func Effective(s placement.RebalancerSettings, memberTTL time.Duration) placement.RebalancerSettings {
	return s.Over(placement.RebalancerSettings{
		Rate: placement.RebalanceRateDefault, AtOnce: placement.RebalanceAtOnceDefault, Within: placement.RebalanceWithinDefault,
		HoldBackMs: uint32(holdBackTTLs * memberTTL.Milliseconds()),
	})
}

func (b *Balancer) holdBack() time.Duration {
	return time.Duration(b.settings.HoldBackMs) * time.Millisecond
}

// roundTolerance returns the tolerance at which a round ends.
func (b *Balancer) roundTolerance() fsm.Tolerance {
	return fsm.Tolerance{Within: b.settings.Within / 2, Finish: true}
}

// window returns for how long a load figure counts.
func (b *Balancer) window() time.Duration { return windowTTLs * b.memberTTL }

// Report records a member's load figure. It only counts one that is out of range.
func (b *Balancer) Report(r Report) {
	if !b.figures.add(r) {
		b.counts.IgnoredLoads++
	}
}

// Observe brings the state of each kind up to date. It starts no moves.
func (b *Balancer) Observe(in Input) { b.observeAll(&in) }

func (b *Balancer) observeAll(in *Input) *fsm.Balance {
	b.settings = Effective(in.View.Cluster.Rebalancer, b.memberTTL)
	b.figures.dropBefore(in.Now.Add(-b.window()))
	b.syncKinds(in.View)
	for _, k := range b.kinds {
		b.prepare(in, k)
	}
	balance := fsm.NewBalance(in.View, func(kind string, m *placement.Member) uint32 { return b.byName[kind].weight(m) })
	if b.series != nil {
		balance.KeepShares(b.series)
	}
	b.series = nil
	for _, k := range b.kinds {
		b.observe(in, balance, k)
		if k.round != nil {
			b.series = balance
		}
	}
	return balance
}

// Step returns the commands to propose now, and how long the caller may wait before the next step.
// The view of the next step must include the commands that were applied. Those that were rejected or
// lost need no handling.
func (b *Balancer) Step(in Input) (commands []fsm.Body, wait time.Duration) {
	commands = b.advanceMoves(in.View, in.Now)
	commands = append(commands, b.startMoves(&in, b.observeAll(&in))...)
	if len(b.moves) > 0 || slices.ContainsFunc(b.kinds, func(k *kind) bool { return k.round != nil }) {
		return commands, 0
	}
	return commands, min(b.holdBack()/4, idleIntervalMax)
}

// startMoves spends the budget on the kinds that are in a round, in turn.
func (b *Balancer) startMoves(in *Input, balance *fsm.Balance) (commands []fsm.Body) {
	each := time.Second / time.Duration(b.settings.Rate)
	b.spentTo = max(b.spentTo, in.Now.Add(-max(burst, each)))
	budget := int(in.Now.Sub(b.spentTo) / each)
	for seen, searches := 0, 0; seen < len(b.kinds) && searches < searchesMax && len(commands) < budget; seen++ {
		b.turn %= len(b.kinds)
		k := b.kinds[b.turn]
		b.turn++
		if k.round == nil {
			continue
		}
		slots := b.freeSlots(k)
		if slots <= 0 {
			continue
		}
		searches++
		for _, m := range b.nextMoves(in, balance, k, min(slots, budget-len(commands))) {
			commands = append(commands, &fsm.Move{Identity: m.Identity, Epoch: m.Epoch, To: m.To.ID})
			b.moves = append(b.moves, &move{Move: snapshot.Move{Identity: m.Identity, To: m.To.ID}, from: m.Epoch, since: in.Now})
		}
	}
	b.spentTo = b.spentTo.Add(time.Duration(len(commands)) * each)
	b.counts.Started += uint64(len(commands))
	return commands
}

// freeSlots returns how many more moves of a kind may be in progress. If there are other kinds, it
// may use three quarters of what they leave, so that they can still move if its own moves stall.
func (b *Balancer) freeSlots(k *kind) int {
	own := 0
	for _, m := range b.moves {
		if m.Identity.Kind == k.status.Name {
			own++
		}
	}
	slots := int(b.settings.AtOnce) - (len(b.moves) - own)
	if len(b.kinds) > 1 && slots > 1 {
		slots = slots * 3 / 4
	}
	return slots - own
}
