package api

import (
	"cmp"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// pin makes the incarnation on the only possible owner. The state machine checks that the incarnation belongs
// to the caller. See [fsm.Place.On].
func (p *placeOp) pin(on placement.Incarnation) {
	if p.keep != keepNotRequested {
		p.invalid = cmp.Or(p.invalid, apimsg.Invalid("on excludes keep, because any member must be able to run an always-on identity"))
	}
	p.on, p.command.Body = on, &fsm.Place{Identity: p.id, On: on}
}

// pinError returns the error of a pinned placement whose verdict is Denied or NotEligible.
func (p *placeOp) pinError(verdict placement.Verdict) error {
	data := apimsg.IdentityData(p.id)
	if verdict == placement.Denied {
		return apimsg.Errorf(apiv1.ReasonPermissionDenied, data,
			"cannot place %v on incarnation %d, which belongs to another caller; nothing was changed", p.id, p.on)
	}
	return apimsg.Errorf(apiv1.ReasonNoEligibleMember, data,
		"cannot place %v on incarnation %d: it must be live, host the kind, and have the kind's required labels", p.id, p.on)
}
