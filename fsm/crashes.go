package fsm

import (
	"fmt"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// BlockedByCrashes is the By field of crash-loop blocks. It is replicated state and must not
// change.
const BlockedByCrashes = "berth"

// crashesExpiredMax is the maximum number of crash counts that expire per log entry. The rest
// expire with the following entries.
const crashesExpiredMax = 256

// crashBlocksMax is the length of the block list at which crashes stop adding blocks. The last
// 4,096 entries are reserved for operators, who may need to block the member that causes the
// crashes.
const crashBlocksMax = snapshot.BlocksMax - 1<<12

// recordCrash counts a crash of an identity that has just lost its owner. After several consecutive
// crashes it adds a block that expires by itself. An existing block is left unchanged. If the block
// list is too long, the next crash tries again. before is the entry that crashed.
func (m *Machine) recordCrash(id placement.Identity, before placement.Entry, f placement.Failure) {
	if !f.Code.Crash() {
		return
	}
	v := m.edit.View()
	c, _ := v.Crash(id)
	c.Identity, c.Count, c.Last = cloneIdentity(id), min(c.Count, 1<<32-2)+1, v.Time
	m.edit.PutCrash(c)
	backoff := placement.CrashBackoffMs(c.Count)
	subject := snapshot.Subject{Identity: c.Identity}
	if _, blocked := v.Block(subject); blocked || backoff == 0 || v.BlockCount() >= crashBlocksMax {
		return
	}
	on, owner := "", m.edit.Incarnation(before.Owner)
	if owner != nil {
		on = " on " + string(owner.ID)
	}
	// The reason is replicated state and enters the digest. Rewording it would make replicas of two
	// versions diverge.
	b := snapshot.Block{
		Subject: subject, By: BlockedByCrashes, Since: v.Time, Until: v.Time + min(backoff, timeMax-v.Time),
		Reason: placement.FitText(fmt.Sprintf("crash %d in a row%s: %v", c.Count, on, f), placement.ReasonBytesMax),
	}
	if m.edit.PutBlock(b) != nil || !m.Observed {
		return
	}
	change, failed := &BlockChange{Block: b, Crashes: c.Count}, f
	m.recordChange(Change{Type: BlockAdded, Block: change})
	m.recordChange(Change{Type: RetryThrottled, Identity: c.Identity, Before: before, Failed: &failed, Former: owner, Block: change})
}
