package fsm

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// SetHealth changes an incarnation's health for one of its kinds. Existing placements do not move.
// It needs [LifecycleLevel].
//
// Verdicts: Done, Already, MemberGone, or NotEligible if the member does not host the kind.
type SetHealth struct {
	Incarnation placement.Incarnation
	Kind        string
	Health      placement.Health
}

// Validate checks the kind and the health, and that the incarnation is set.
func (c *SetHealth) Validate() error {
	if !c.Health.Known() {
		return fmt.Errorf("unknown health %d", c.Health)
	}
	if err := placement.ValidateKind(c.Kind); err != nil {
		return err
	}
	return validateIncarnation(c.Incarnation)
}

func (*SetHealth) op() op { return opSetHealth }

func (c *SetHealth) append(b []byte) []byte {
	return appendUint(appendText(appendFixed(b, 1, uint64(c.Incarnation)), 2, c.Kind), 3, uint64(c.Health))
}

func decodeSetHealth(b []byte) (c SetHealth, err error) {
	err = forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.Fixed64Type):
			c.Incarnation = placement.Incarnation(f.value)
		case f.is(2, protowire.BytesType):
			c.Kind = f.text()
		case f.is(3, protowire.VarintType):
			c.Health = placement.Health(min(f.value, 255)) // clamped, but still invalid
		default:
			return f.unknown("a SetHealth")
		}
		return nil
	})
	return c, err
}

func (m *Machine) applySetHealth(b []byte) (Result, error) {
	c, err := decodeSetHealth(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	member := m.aliveMember(c.Incarnation)
	switch {
	case member == nil:
		return Result{Verdict: placement.MemberGone}, nil
	case !member.Hosts(c.Kind):
		return Result{Verdict: placement.NotEligible}, nil
	case member.Health(c.Kind) == c.Health:
		return Result{Verdict: placement.Already}, nil
	}
	m.setHealth(member, c.Kind, c.Health)
	return Result{Verdict: placement.Done}, nil
}

// setHealth stores a member's health. The start and the end of a probe are not reported as changes.
func (m *Machine) setHealth(member *placement.Member, kind string, h placement.Health) {
	next := member.WithHealth(kind, h)
	m.edit.SetMember(next)
	m.plans.rosterChanged(next.ID)
	if len(next.Unhealthy) != len(member.Unhealthy) {
		health := &HealthChange{Kind: strings.Clone(kind), Healthy: h == placement.Healthy}
		m.recordChange(Change{Type: MemberChanged, Member: next, Health: health})
	}
}

// endProbe skips a member again if it was waiting for the placement that it has just been given.
func (m *Machine) endProbe(owner *placement.Member, kind string) {
	if owner != nil && owner.Health(kind) == placement.Probing {
		m.setHealth(owner, kind, placement.Unhealthy)
	}
}

// splitByHealth derives the plan's healthy and unhealthy candidates.
func (p *plan) splitByHealth(kind string) {
	p.healthy, p.unhealthy = p.healthy[:0], p.unhealthy[:0]
	for _, m := range p.candidates {
		if m.Health(kind) == placement.Unhealthy {
			p.unhealthy = append(p.unhealthy, m)
		} else {
			p.healthy = append(p.healthy, m)
		}
	}
}

// choose returns the strategy's choice. It is an unhealthy member only if no healthy one is left.
func (p *plan) choose(q *placement.Query) placement.Choice {
	if len(p.unhealthy) == 0 {
		return p.chooseHealthy(q, p.candidates)
	}
	if int(q.Attempt) >= len(p.candidates) {
		return placement.Choice{} // neither part can tell that every candidate has been tried
	}
	if c := p.chooseHealthy(q, p.healthy); c.Owner != 0 {
		return c
	}
	return p.strategy.Choose(q, p.unhealthy)
}

// chooseHealthy returns the strategy's choice among healthy, which is all the healthy candidates.
func (p *plan) chooseHealthy(q *placement.Query, healthy []*placement.Member) placement.Choice {
	switch p.strategy.(type) {
	case placement.Rendezvous:
		return p.tableOf(healthy).Choose(q)
	case placement.Balanced:
		return p.tableOf(healthy).ChooseBalanced(q)
	}
	return p.strategy.Choose(q, healthy)
}

// tableOf returns the table of healthy, which is all the healthy candidates.
func (p *plan) tableOf(healthy []*placement.Member) *placement.RendezvousTable {
	if p.table == nil {
		p.table = placement.NewRendezvousTable(healthy)
	}
	return p.table
}

// healthyMembers returns the members that are eligible and healthy for a kind, sorted by name.
func healthyMembers(v *snapshot.View, kind string) []*placement.Member {
	return slices.DeleteFunc(v.Eligible(nil, kind), func(m *placement.Member) bool { return m.Health(kind) != placement.Healthy })
}
