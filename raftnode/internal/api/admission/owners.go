package admission

import (
	"context"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/snapshot"
)

// ownerChooser keeps the new identities of one call away from saturated members. It does nothing
// for a kind that no member is slow to activate.
//
// It predicts the strategy's choice. If that member is saturated, it names another in the command.
// Below [fsm.OfferLevel] a command cannot do that, so it passes the placement to the next
// candidate as soon as it is committed.
type ownerChooser struct {
	serving.Leader
	view     *snapshot.View
	kinds    map[string]*kindCandidates
	added    map[placement.Incarnation]uint32 // identities of the call that each member is to get
	doubtful []predictedOwner                 // those that may have to be passed on
}

// predictedOwner holds the strategy's predicted choice for an identity, and the member that should
// get it.
type predictedOwner struct {
	id          placement.Identity
	first, best placement.Incarnation
}

// kindCandidates holds the members that may get identities of one kind.
type kindCandidates struct {
	members  []*placement.Member
	backlogs map[placement.Incarnation]orders.Backlog
	added    map[placement.Incarnation]uint32
	query    placement.Query // its loads include what the call adds
	strategy placement.Strategy
	table    *placement.RendezvousTable // of members, if the strategy is rendezvous
	attempts uint8
	scratch  []*placement.Member
}

// ChooseOwners returns OVERLOADED if all candidates for the new identity of a Place command are too
// saturated for a client with so many unfinished placements. Otherwise it chooses the owners, and
// adds the identities to their backlogs. It checks before it adds, or a large batch could never be
// admitted.
//
// Call it after [Ticket.Enter]. A call that waits may still be shed, so it must not count in a backlog,
// and a choice from before the wait would be outdated.
func (a *Ticket) ChooseOwners(unfinished int, commands ...*fsm.Command) error {
	c, limit := &a.owners, orders.Full
	if unfinished > lightClientMax {
		limit = orders.Busy
	}
	for _, command := range commands {
		p := command.Body.(*fsm.Place)
		if k := c.candidates(p); k != nil {
			if first := k.first(); first != 0 && c.below(k, first, limit) == 0 {
				a.control.gate.discount(len(commands))
				name, data := c.view.Incarnation(first).ID, apimsg.IdentityData(p.Identity)
				data["member"] = string(name)
				return overloaded(data, "%v would be placed on %s, which has too many activations waiting", p.Identity, name)
			}
		}
	}
	for _, command := range commands {
		if k := c.candidates(command.Body.(*fsm.Place)); k != nil {
			c.assign(k, command)
		}
	}
	return nil
}

// assign chooses the owner of a new identity.
func (c *ownerChooser) assign(k *kindCandidates, command *fsm.Command) {
	first := k.first()
	owner := c.best(k, first)
	switch {
	case owner == first && !k.unpredictable():
	case c.view.Cluster.FeatureLevel >= fsm.OfferLevel:
		command.Prefer = owner
	default:
		c.doubtful = append(c.doubtful, predictedOwner{k.query.Identity, first, owner})
	}
	k.backlogs[owner].Add(1)
	k.added[owner]++
	c.added[owner]++
}

// unpredictable reports whether the strategy may choose a saturated member against the prediction.
func (k *kindCandidates) unpredictable() bool {
	// The prediction lacks the epoch, and the offers that balanced counts.
	return (k.strategy == placement.RandomByIndex{} || k.strategy == placement.Balanced{}) &&
		slices.ContainsFunc(k.members, func(m *placement.Member) bool { return k.backlogs[m.Incarnation].Saturation() >= orders.Busy })
}

// best returns the best candidate of the least saturated level that has one. first is the strategy's
// choice among all.
func (c *ownerChooser) best(k *kindCandidates, first placement.Incarnation) placement.Incarnation {
	for _, limit := range []orders.Saturation{orders.Busy, orders.Full} {
		if owner := c.below(k, first, limit); owner != 0 {
			return owner
		}
	}
	return first
}

// below returns the best candidate for k's query that is below a saturation and that the identity
// can be given to, or zero. first is the strategy's choice among all.
func (c *ownerChooser) below(k *kindCandidates, first placement.Incarnation, limit orders.Saturation) placement.Incarnation {
	if k.backlogs[first].Saturation() < limit {
		return first
	}
	if c.view.Cluster.FeatureLevel < fsm.OfferLevel {
		q := k.query
		q.Attempt, q.Failed = 1, first
		if next := k.strategy.Choose(&q, k.members).Owner; k.attempts > 1 && k.backlogs[next].Saturation() < limit {
			return next
		}
		return 0
	}
	k.scratch = k.scratch[:0]
	for _, m := range k.members {
		if k.backlogs[m.Incarnation].Saturation() < limit {
			k.scratch = append(k.scratch, m)
		}
	}
	return k.strategy.Choose(&k.query, k.scratch).Owner
}

// first returns the strategy's choice among all candidates.
func (k *kindCandidates) first() placement.Incarnation {
	if k.table != nil {
		return k.table.Choose(&k.query).Owner
	}
	return k.strategy.Choose(&k.query, k.members).Owner
}

// candidates returns the candidates for p, with their query set to it. It returns nil if p needs no
// choice.
func (c *ownerChooser) candidates(p *fsm.Place) *kindCandidates {
	if p.On != 0 {
		return nil
	}
	k := c.kinds[p.Identity.Kind]
	if k == nil {
		backlogs := c.Driver.Backlogs(p.Identity.Kind)
		if len(backlogs) == 0 {
			return nil
		}
		k = c.addKind(p.Identity.Kind, backlogs)
	}
	if p.Identity.Validate() != nil {
		return nil
	}
	e, _ := c.view.Lookup(p.Identity)
	if _, moving := c.view.Move(p.Identity); moving || e.Phase != placement.Absent {
		return nil
	}
	k.query.Identity, k.query.Near = p.Identity, p.Near
	k.query.Displaced = c.Driver.Displaced.Has(p.Identity)
	k.query.Epoch++ // any epoch will do for a random strategy
	return k
}

func (c *ownerChooser) addKind(kind string, backlogs map[placement.Incarnation]orders.Backlog) *kindCandidates {
	if c.view == nil {
		c.view, c.kinds, c.added = c.Group.View(), map[string]*kindCandidates{}, map[placement.Incarnation]uint32{}
	}
	q, settings := apimsg.QueryOf(c.view, placement.Identity{Kind: kind}, placement.Epoch(c.view.Index))
	k := &kindCandidates{
		backlogs: backlogs, added: map[placement.Incarnation]uint32{}, query: *q,
		strategy: placement.StrategyNamed(settings.Strategy), attempts: settings.Attempts,
	}
	added := c.added
	k.query.Load = func(m *placement.Member) uint32 { return q.Load(m) + added[m.Incarnation] }
	k.query.KindLoad = func(m *placement.Member) uint32 { return q.KindLoad(m) + k.added[m.Incarnation] }
	// As in the state machine, unhealthy members count only if no other has room.
	k.members, _ = c.view.WithRoom(kind)
	unhealthy := func(m *placement.Member) bool { return m.Health(kind) == placement.Unhealthy }
	if healthy := slices.DeleteFunc(slices.Clone(k.members), unhealthy); len(healthy) > 0 {
		k.members = healthy
	}
	if (k.strategy == placement.Rendezvous{}) {
		k.table = placement.NewRendezvousTable(k.members)
	}
	c.kinds[kind] = k
	return k
}

// passOn passes the placements that went to a saturated member to their next candidates. If that
// fails, they wait in the member's queue.
func (c *ownerChooser) passOn(ctx context.Context) {
	var commands [][]byte
	for _, o := range c.doubtful {
		e, _ := c.Group.View().Lookup(o.id)
		if e.Phase != placement.Pending || e.Attempt > 0 {
			continue
		}
		if k := c.kinds[o.id.Kind]; e.Owner != o.first {
			k.query.Identity = o.id
			o.best = c.best(k, e.Owner)
		}
		if e.Owner == o.best {
			continue
		}
		if command, err := fsm.Encode(fsm.Command{Body: leader.Refusal(o.id, e.Epoch)}); err == nil {
			commands = append(commands, command)
		}
	}
	if len(commands) > 0 {
		_, _ = c.Group.ProposeAll(ctx, commands)
	}
}
