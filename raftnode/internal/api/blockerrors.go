package api

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/group"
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
		data["until"] = apimsg.Time(b.Until).Format(time.RFC3339)
		text += " until " + data["until"]
	}
	if b.Reason != "" {
		text += ": " + b.Reason
		data["because"] = b.Reason
	}
	return text
}

// memberBlocked returns the error for a blocked member that tries to join, or for a request to
// change a blocked incarnation that has not ended yet.
func memberBlocked(v *snapshot.View, id placement.MemberID) error {
	data := map[string]string{"member": string(id)}
	b, ok := v.Block(snapshot.Subject{Member: id})
	if !ok { // the block has expired, but the blocked incarnation is still alive
		return fail(apiv1.ReasonMemberBlocked, data, "member %s was blocked", id)
	}
	return fail(apiv1.ReasonMemberBlocked, data, "member %s is blocked%s", id, describeBlock(&b, data))
}

// isBarred reports whether a member is blocked in v and would still be blocked when an entry
// proposed now is applied. An expired block is removed only by the next log entry. If it were
// enough to reject a join without a proposal, the member could never join an idle cluster.
func isBarred(t *group.Tenure, v *snapshot.View, id placement.MemberID) bool {
	b, ok := v.Block(snapshot.Subject{Member: id})
	return ok && (b.Until == 0 || t.Time(v) < b.Until)
}
