package apimsg

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// describeBlock returns a message suffix with the author, expiry and reason of a block, and adds
// them to the error metadata in data.
func describeBlock(b *snapshot.Block, data map[string]string) (text string) {
	if b.By != "" {
		text += " by " + b.By
		data["by"] = b.By
	}
	if b.Until != 0 {
		data["until"] = Time(b.Until).Format(time.RFC3339)
		text += " until " + data["until"]
	}
	if b.Reason != "" {
		text += ": " + b.Reason
		data["because"] = b.Reason
	}
	return text
}

// MemberBlocked returns the error for a blocked member that tries to join, or for a request to
// change a blocked incarnation that has not ended yet.
func MemberBlocked(v *snapshot.View, id placement.MemberID) error {
	data := map[string]string{"member": string(id)}
	b, ok := v.Block(snapshot.Subject{Member: id})
	if !ok { // the block has expired, but the blocked incarnation is still alive
		return Errorf(apiv1.ReasonMemberBlocked, data, "member %s was blocked", id)
	}
	return Errorf(apiv1.ReasonMemberBlocked, data, "member %s is blocked%s", id, describeBlock(&b, data))
}

// IdentityBlocked returns IDENTITY_BLOCKED with the details of the block.
func IdentityBlocked(v *snapshot.View, id placement.Identity) error {
	data := IdentityData(id)
	b, ok := v.Block(snapshot.Subject{Identity: id})
	if !ok { // it has been unblocked since
		return Errorf(apiv1.ReasonIdentityBlocked, data, "%v was blocked at the time of the request", id)
	}
	return Errorf(apiv1.ReasonIdentityBlocked, data, "%v is blocked%s", id, describeBlock(&b, data))
}
