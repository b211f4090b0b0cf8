package replay

import (
	"fmt"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/fsm/commandpb"
	"github.com/berth/berth/placement"
)

// checkPin checks the change c, which command has made, against the rules for a pinned placement: one that a
// member has made on itself. Call it before the model applies c, because it needs the identity's previous
// state.
func (m *model) checkPin(command *commandpb.Command, c *fsm.Change) error {
	before, after := m.current[c.Identity], c.Entry
	hasNewOwner := after.Owner != 0 && uint64(after.Epoch) != before.Epoch
	if !hasNewOwner {
		return nil
	}
	on := placement.Incarnation(command.GetPlace().GetOn())
	broken := ""
	switch {
	case c.Cause == fsm.CauseFail && m.pinned[c.Identity]:
		broken = "was pinned, and has gone to the next candidate"
	case (on != 0) != (after.Reason == placement.ReasonPinned):
		broken = fmt.Sprintf("has the reason %v, and its command names incarnation %d", after.Reason, on)
	case on == 0:
	case after.Owner != on:
		broken = fmt.Sprintf("is on incarnation %d instead of %d", after.Owner, on)
	case before.Phase == placement.Pending || before.Phase == placement.Settled:
		broken = "was taken from its owner"
	case !placement.MayUse(command.Caller, c.Member.Caller):
		broken = "was pinned by another caller than the member's"
	}
	if broken != "" {
		return fmt.Errorf("%w: %v %s", ErrDiffer, c.Identity, broken)
	}
	m.pinned[c.Identity] = on != 0
	return nil
}
