package memberstream

import (
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/apimsg"
)

// idleTimeoutMax bounds the idle timeout that a member declares. A longer one counts as this long.
const idleTimeoutMax = 365 * 24 * time.Hour

// forwardOwned tells the member about placements for which it gets no order, until the stream ends.
// first is its Join or Resume.
func (m *memberStream) forwardOwned(first *apiv1.FromMember) {
	declared := first.GetJoin().GetIdleTimeoutMs()
	if r := first.GetResume(); r != nil {
		declared = r.IdleTimeoutMs
	}
	member := m.Group.View().Incarnation(m.session.Incarnation)
	if member == nil {
		return
	}
	timeouts := map[string]time.Duration{}
	for _, kind := range member.Kinds {
		if ms := declared[kind]; ms != 0 {
			timeouts[kind] = time.Duration(min(ms, uint64(idleTimeoutMax.Milliseconds()))) * time.Millisecond
		}
	}
	if len(timeouts) == 0 {
		return
	}
	for owned := range m.Driver.Owned(m.ctx, member.Incarnation, timeouts) {
		for part := range slices.Chunk(owned, apimsg.HeldMax) {
			held := heldMessages(part, func(o placement.OwnedIdentity) (placement.Identity, placement.Epoch) { return o.Identity, o.Epoch })
			if m.send(&apiv1.ToMember{Message: &apiv1.ToMember_Owned{Owned: &apiv1.Owned{Held: held}}}, false) != nil {
				return
			}
		}
	}
}
