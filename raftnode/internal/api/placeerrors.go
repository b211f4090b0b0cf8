package api

import (
	"fmt"
	"strconv"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// retryTooFewMembers is the retry hint of TOO_FEW_MEMBERS.
const retryTooFewMembers = 500 * time.Millisecond

// tooFewMembers returns TOO_FEW_MEMBERS, with the numbers of eligible and required members.
func (p *placeOp) tooFewMembers() error {
	v, id := p.Group.View(), p.id
	have, need := len(v.Eligible(nil, id.Kind)), int(v.KindSettings(id.Kind).MinMembers)
	responding, outage := p.Driver.Outage(id.Kind)
	if outage {
		have = responding // the view also has those whose leases have yet to expire
	}
	data := apimsg.IdentityData(id)
	data["members"], data["minMembers"] = strconv.Itoa(have), strconv.Itoa(need)
	why := fmt.Sprintf("the kind %s is waiting for %d eligible members, and has %d", id.Kind, need, have)
	if !outage && !v.AwaitsMembers(id.Kind) { // it has started since
		why = fmt.Sprintf("the kind %s had too few members at the time of the request", id.Kind)
	}
	message := fmt.Sprintf("cannot place %v yet: %s; nothing was changed", id, why)
	return apiv1.Status(apiv1.ReasonTooFewMembers, message, data, retryTooFewMembers).Err()
}

// checkOutage returns TOO_FEW_MEMBERS if the identity needs an owner, and only the leader knows that
// its kind waits for members. A retry passes once, because it must find out what an earlier attempt
// did.
func (p *placeOp) checkOutage() error {
	if _, outage := p.Driver.Outage(p.id.Kind); !outage || p.on != 0 || (p.command.Again && p.state == unproposed) {
		return nil
	}
	if e, _ := p.Group.View().Lookup(p.id); e.Phase != placement.Absent {
		return nil
	}
	return p.tooFewMembers()
}

// checkSuspect returns UNSETTLED if the call has placed the identity, and that owner has died in a
// way that the identity may have caused. One call must not take down a second member.
func (p *placeOp) checkSuspect() error {
	epoch := p.createdEpoch
	if p.state.isCreator() {
		epoch = p.epoch
	}
	if epoch == 0 {
		return nil
	}
	member := p.Driver.DiedWith(p.id, epoch)
	if member == "" {
		return nil
	}
	if e, _ := p.Group.View().Lookup(p.id); e.Epoch > epoch {
		return nil // another call has placed it since
	}
	data := apimsg.IdentityData(p.id)
	data["member"], data["suspected"] = string(member), "true"
	return apimsg.Errorf(apiv1.ReasonUnsettled, data,
		"%v has no settled owner: %s died while or just after activating it, so this call does not try another member",
		p.id, member)
}
