package leader

import (
	"context"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/lease"
)

// recordCheckInterval is how often the driver checks whether the cluster record is out of date.
const recordCheckInterval = time.Second

// recordUpdater is the state of the periodic update of the cluster record.
type recordUpdater struct {
	next lease.Instant // time of the next check; only the timer goroutine uses it
	task serialTask
}

// updateRecord lowers the maximum lease durations, which later leaders wait out, once all longer
// leases of previous leaders have expired.
func (d *Driver) updateRecord(ctx context.Context, now lease.Instant) {
	if now < d.record.next {
		return
	}
	d.record.next = now.Add(recordCheckInterval)
	v := d.group.View()
	own := &fsm.LowerLeases{ReadLease: uint64(d.config.ReadLease), MemberTTL: uint64(d.config.MemberTTL)}
	longest := max(v.Cluster.MaxReadLease, v.Cluster.MaxMemberTTL)
	nothingToLower := v.Cluster.MaxReadLease <= own.ReadLease && v.Cluster.MaxMemberTTL <= own.MemberTTL
	if nothingToLower || now < d.startedAt.Add(lease.Stretch(time.Duration(longest))) {
		return
	}
	// The next check retries a rejected command if it is still needed.
	d.record.task.start(&d.tasks, func() { proposeAll(ctx, d.Offers, own) })
}
