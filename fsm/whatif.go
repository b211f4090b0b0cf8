package fsm

import (
	"errors"
	"fmt"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// PredictionMax is the maximum number of identities that one prediction places. They are held in
// memory and sorted.
const PredictionMax = 1 << 24

// ErrPredictionTooLarge means that a prediction would place more than [PredictionMax] identities.
var ErrPredictionTooLarge = errors.New("too many identities for one prediction")

// WhatIfError reports an invalid [WhatIf].
type WhatIfError struct {
	// Member is the name of the member concerned. It is untrusted.
	Member string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the member and the rule.
func (e *WhatIfError) Error() string { return fmt.Sprintf("member %.80q: %s", e.Member, e.Rule) }

// WhatIf is a hypothetical membership change.
type WhatIf struct {
	// Remove lists members that leave, with all their incarnations.
	Remove []placement.MemberID
	// Weigh lists members that join again with a new weight. They keep their placements, unless
	// they are also in Remove, which models a restart of the process.
	Weigh []Weighed
	// Add lists members that join. An existing name must also be in Remove.
	Add []placement.Member
	// ReplaceAll places every owned identity again, as if all had been released. By default only
	// the identities that lose their owner are placed again.
	ReplaceAll bool
	// Near is the locality hint for the new placements.
	Near placement.Near
}

// Weighed is a member name with a new weight, 1 to [placement.WeightMax].
type Weighed struct {
	Member placement.MemberID
	Weight uint32
}

// commands returns the commands that make the change: all Joins, then a Leave for each incarnation
// that ends. The error is a *WhatIfError, or the error for an invalid member description.
func (w *WhatIf) commands(v *snapshot.View) ([]Body, error) {
	if err := w.Near.Validate(); err != nil {
		return nil, err
	}
	leaves := map[placement.MemberID]bool{}
	var list []Body
	for _, name := range w.Remove {
		if leaves[name] {
			return nil, &WhatIfError{string(name), "cannot be removed twice"}
		}
		if v.Roster.Find(name) == nil {
			return nil, &WhatIfError{string(name), "cannot be removed: no such member"}
		}
		leaves[name] = true
	}
	joins := map[placement.MemberID]bool{}
	join := func(m placement.Member) error {
		if joins[m.ID] {
			return &WhatIfError{string(m.ID), "cannot join twice"}
		}
		if _, blocked := v.Block(snapshot.Subject{Member: m.ID}); blocked {
			return &WhatIfError{string(m.ID), "cannot join: it is blocked"}
		}
		joins[m.ID] = true
		c := &Join{m}
		list = append(list, c)
		return c.Validate()
	}
	for _, x := range w.Weigh {
		old := v.Roster.Find(x.Member)
		if old == nil {
			return nil, &WhatIfError{string(x.Member), "cannot change the weight: no such member"}
		}
		if x.Weight == 0 || x.Weight > placement.WeightMax {
			return nil, &WhatIfError{string(x.Member), fmt.Sprintf("invalid weight %d: must be 1 to %d", x.Weight, placement.WeightMax)}
		}
		m := *old
		m.Weight = x.Weight
		if err := join(m); err != nil {
			return nil, err
		}
	}
	for _, m := range w.Add {
		if v.Roster.Find(m.ID) != nil && !leaves[m.ID] {
			return nil, &WhatIfError{string(m.ID), "already exists: change its weight, or also remove it"}
		}
		if err := join(m); err != nil {
			return nil, err
		}
	}
	for _, m := range aliveMembers(v) {
		if leaves[m.ID] {
			list = append(list, &Leave{m.Incarnation})
		}
	}
	return list, nil
}
