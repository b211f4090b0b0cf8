package memberstream

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// idleTimeoutMax bounds the idle timeout that a member declares. A longer one counts as this long.
const idleTimeoutMax = 365 * 24 * time.Hour

// subscribeOwned makes the driver inform the member of the placements that it does not confirm.
// first is its Join or Resume.
func (m *memberStream) subscribeOwned(first *apiv1.FromMember) {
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
	if len(timeouts) > 0 {
		m.Driver.SendOwned(m.session, timeouts)
	}
}
