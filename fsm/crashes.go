package fsm

import (
	"fmt"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// BlockedByCrashes is the By field of the blocks that berth adds by itself. It is replicated state
// and must not change.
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
	if f.Code == placement.FailureCrashAfterWork {
		c.Count = 0
	}
	c.Identity, c.Count, c.Last = cloneIdentity(id), min(c.Count, 1<<32-2)+1, v.Time
	backoff, owner := placement.CrashBackoffMs(c.Count), m.edit.Incarnation(before.Owner)
	if m.atOfferLevel() {
		backoff = min(backoff, placement.ShortBlockMs)
		if owner != nil {
			c.Member = owner.ID
		}
	}
	m.edit.PutCrash(c)
	subject := snapshot.Subject{Identity: c.Identity}
	if _, blocked := v.Block(subject); blocked || backoff == 0 || v.BlockCount() >= crashBlocksMax {
		return
	}
	on := ""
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

// atOfferLevel reports whether the cluster has reached [OfferLevel].
func (m *Machine) atOfferLevel() bool { return m.edit.View().Cluster.FeatureLevel >= OfferLevel }

// failureAllowed reports whether a failure is valid at the cluster's feature level.
func (m *Machine) failureAllowed(f *placement.Failure) bool {
	return validateFailure(f) == nil && (f.Code != placement.FailureCrashAfterWork || m.atOfferLevel())
}

// recordCleanStop resets the crash count of an identity that has run and stopped without an error.
func (m *Machine) recordCleanStop(id placement.Identity) {
	if m.edit.View().CrashCount() > 0 && m.atOfferLevel() {
		m.edit.DropCrash(id)
	}
}

// chooseAfterCrash chooses the candidate that follows the member on which id last crashed, so that
// successive crashes try every member. ok is false if there is no such crash, or no other healthy
// member.
func (m *Machine) chooseAfterCrash(p *plan, id placement.Identity) (c placement.Choice, ok bool) {
	v := m.edit.View()
	crash, _ := v.Crash(id)
	if crash.Member == "" {
		return c, false
	}
	members, last := p.candidates, v.Roster.Find(crash.Member)
	if len(p.unhealthy) > 0 {
		members = p.healthy
	}
	if !slices.Contains(members, last) {
		return c, false
	}
	defer m.clearQuery()
	c = p.strategy.Choose(m.prepareQuery(p, placement.Query{Identity: id, Attempt: 1, Failed: last.Incarnation}), members)
	return c, c.Owner != 0
}
