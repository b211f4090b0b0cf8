package memberstream

import (
	"context"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/leader"
)

// handleDeclareStopped expires an earlier incarnation of the member without waiting for its lease.
// The member repeats its request until it gets a response, so one is handled at a time.
func (m *memberStream) handleDeclareStopped(inc placement.Incarnation) {
	if !m.declaring.CompareAndSwap(false, true) {
		return
	}
	m.tasks.Go(func() {
		defer m.declaring.Store(false)
		response := &apiv1.DeclaredStopped{Incarnation: uint64(inc)}
		if err := m.checkPrevious(inc); err != nil {
			reason, _, _ := apiv1.ReasonOf(err)
			response.Reason, response.Message = string(reason), status.Convert(err).Message()
		} else if !m.expirePrevious(inc) {
			return
		}
		_ = m.send(&apiv1.ToMember{Message: &apiv1.ToMember_DeclaredStopped{DeclaredStopped: response}}, false)
	})
}

// checkPrevious returns an error unless the member may speak for inc.
func (m *memberStream) checkPrevious(inc placement.Incarnation) error {
	v := m.Group.View()
	self, previous := v.Incarnation(m.session.Incarnation), v.Incarnation(inc)
	switch {
	case inc >= m.session.Incarnation:
		return apimsg.Invalid("incarnation %d is not earlier than this member's incarnation %d", inc, m.session.Incarnation)
	case previous != nil && (self == nil || previous.ID != self.ID):
		return apimsg.Invalid("incarnation %d belongs to another member, %s", inc, previous.ID)
	}
	return m.CheckIncarnation(m.ctx, inc)
}

// expirePrevious expires inc unless it is connected. It reports whether inc has ended, and all
// servers know that (S7).
func (m *memberStream) expirePrevious(inc placement.Incarnation) bool {
	if m.Driver.Takeovers.ExpireStopped(inc, leader.Successor) != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(m.ctx, proposalTimeout)
	defer cancel()
	return m.AwaitEnd(ctx, inc)
}
