package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
)

// CordonFeature is the name of the [Feature] that [Cordon] belongs to.
const CordonFeature = "cordoning members"

// Cordon stops new placements on an incarnation or, if Off is set, allows them again. The
// incarnation keeps its state and its placements. It needs [OfferLevel].
//
// Verdicts: Done, Already, MemberGone.
type Cordon struct {
	Incarnation placement.Incarnation
	Off         bool
}

// Validate checks that the incarnation is set.
func (c *Cordon) Validate() error { return validateIncarnation(c.Incarnation) }

func (*Cordon) op() op { return opCordon }

func (c *Cordon) append(b []byte) []byte {
	return appendBool(appendFixed(b, 1, uint64(c.Incarnation)), 2, c.Off)
}

func decodeCordon(b []byte) (c Cordon, err error) {
	err = forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.Fixed64Type):
			c.Incarnation = placement.Incarnation(f.value)
		case f.is(2, protowire.VarintType):
			c.Off = f.value != 0
		default:
			return f.unknown("a Cordon")
		}
		return nil
	})
	return c, err
}

func (m *Machine) applyCordon(b []byte) (Result, error) {
	c, err := decodeCordon(b)
	if err != nil {
		return Result{}, err
	}
	member := m.aliveMember(c.Incarnation)
	if member == nil {
		return Result{Verdict: placement.MemberGone}, nil
	}
	next := *member
	if next.Cordoned = !c.Off; next.Cordoned == member.Cordoned {
		return Result{Verdict: placement.Already}, nil
	}
	m.edit.SetMember(&next)
	m.rosterChanged(MemberChanged, &next)
	return Result{Verdict: placement.Done}, nil
}
