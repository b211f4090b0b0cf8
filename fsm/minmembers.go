package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

// A kind with a minimum of members is either waiting or started. It starts once enough members are
// eligible, and waits again only when its last member has ended, or all members were down at once.
// A rolling update or a death therefore never stops the placements of a running kind.

// AwaitMembers makes a kind wait for its minimum of members again. The leader proposes it if all
// members of the kind were down at once, but one came back before the others' leases expired. The
// log does not show that. Existing placements stay. It needs [OfferLevel].
//
// Verdicts: Done, or Already if the kind is waiting or is not below its minimum.
type AwaitMembers struct{ Kind string }

// Validate checks the kind.
func (c *AwaitMembers) Validate() error { return placement.ValidateKind(c.Kind) }

func (*AwaitMembers) op() op { return opAwaitMembers }

func (c *AwaitMembers) append(b []byte) []byte { return appendText(b, 1, c.Kind) }

func (m *Machine) applyAwaitMembers(b []byte) (Result, error) {
	var c AwaitMembers
	err := forEachField(b, func(f *field) error {
		if !f.is(1, protowire.BytesType) {
			return f.unknown("an AwaitMembers")
		}
		c.Kind = string(f.bytes)
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	if m.edit.View().AwaitsMembers(c.Kind) || !m.belowMinimum(c.Kind) {
		return Result{Verdict: placement.Already}, nil
	}
	m.edit.SetAwaitsMembers(c.Kind, true)
	return Result{Verdict: placement.Done}, nil
}

// updateAwaiting starts or resets the kinds of a member whose state has changed.
func (m *Machine) updateAwaiting(member *placement.Member) {
	v := m.edit.View()
	if v.Cluster.FeatureLevel < LifecycleLevel {
		return
	}
	for _, kind := range member.Kinds {
		switch {
		case v.AwaitsMembers(kind):
			m.edit.SetAwaitsMembers(kind, m.belowMinimum(kind))
		case !member.State.Alive() && v.KindSettings(kind).MinMembers != 0 && !m.hasHost(kind):
			m.edit.SetAwaitsMembers(kind, true)
		}
	}
}

// resetAwaiting decides whether a kind waits, after its settings have changed. A new minimum
// applies unless the kind is in use.
func (m *Machine) resetAwaiting(kind string, minimumChanged bool) {
	if minimumChanged || m.edit.View().AwaitsMembers(kind) {
		m.edit.SetAwaitsMembers(kind, m.belowMinimum(kind) && !m.hasPlacements(kind))
	}
}

func (m *Machine) belowMinimum(kind string) bool {
	p := m.plan(kind)
	return len(p.candidates) < int(p.settings.MinMembers)
}

// hasHost reports whether an incarnation that is alive hosts the kind, eligible or not.
func (m *Machine) hasHost(kind string) bool {
	for member := range m.edit.View().Members() {
		if member.State.Alive() && member.Hosts(kind) {
			return true
		}
	}
	return false
}

// hasPlacements reports whether an identity of the kind has an owner.
func (m *Machine) hasPlacements(kind string) bool {
	v := m.edit.View()
	for member := range v.Members() {
		if v.MemberKindLoad(member.Incarnation, kind) > 0 {
			return true
		}
	}
	return false
}
