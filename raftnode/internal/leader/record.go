package leader

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// recordCheckInterval is how often the driver checks whether the cluster record is out of date.
const recordCheckInterval = time.Second

// recordUpdater is the state of the periodic update of the cluster record.
type recordUpdater struct {
	next    lease.Instant // time of the next check; only the timer goroutine uses it
	running atomic.Bool   // commands are in flight
}

// updateRecord raises the cluster's feature level once all servers support a higher one, except for
// the levels that [Driver.ReachLevel] raises. It also lowers the maximum lease durations, which
// later leaders wait out, once all longer leases of previous leaders have expired.
func (d *Driver) updateRecord(ctx context.Context, now lease.Instant) {
	if now < d.record.next || d.record.running.Load() {
		return
	}
	d.record.next = now.Add(recordCheckInterval)
	v := d.group.View()
	var due []fsm.Body
	if level := d.commonLevel(v); level > max(v.Cluster.FeatureLevel, fsm.LifecycleLevel) {
		due = append(due, &fsm.SetFeatureLevel{Level: level})
	}
	own := fsm.LowerLeases{ReadLease: uint64(d.config.ReadLease), MemberTTL: uint64(d.config.MemberTTL)}
	longest := max(v.Cluster.MaxReadLease, v.Cluster.MaxMemberTTL)
	if (v.Cluster.MaxReadLease > own.ReadLease || v.Cluster.MaxMemberTTL > own.MemberTTL) && now >= d.startedAt.Add(lease.Stretch(time.Duration(longest))) {
		due = append(due, &own)
	}
	if len(due) == 0 {
		return
	}
	d.record.running.Store(true)
	d.tasks.Go(func() {
		defer d.record.running.Store(false)
		// The next check retries a rejected command if it is still needed.
		_, _ = proposeEach(ctx, d.group, due, func(b fsm.Body) fsm.Body { return b })
	})
}

// ReachLevel reports whether the cluster is at the given feature level or above. If it is not, but
// all servers support that level, ReachLevel raises it first. The error is that proposal's.
//
// Raising a level on first use means that a cluster that does not need it stays readable by versions
// that lack it, and that no request has to wait for a periodic check.
func (d *Driver) ReachLevel(ctx context.Context, level uint32) (bool, error) {
	v := d.group.View()
	if v.Cluster.FeatureLevel >= level {
		return true, nil
	}
	if d.commonLevel(v) < level {
		return false, nil
	}
	out, err := proposeEach(ctx, d.group, []uint32{level}, func(level uint32) fsm.Body { return &fsm.SetFeatureLevel{Level: level} })
	if err != nil {
		return false, err
	}
	return out[0].Err == nil && out[0].Result.Verdict.OK(), out[0].Err
}

// commonLevel returns the highest feature level that all servers support, or zero if one has
// announced none. It considers the registered servers and all servers in the Raft configuration,
// including nonvoters, because they also apply the log.
func (d *Driver) commonLevel(v *snapshot.View) uint32 {
	level := d.config.Level
	for _, s := range d.group.Servers() {
		x, _ := v.Server(s.Name)
		if x.Removed {
			return 0
		}
		level = min(level, x.FeatureLevel)
	}
	for s := range v.Servers() {
		if !s.Removed {
			level = min(level, s.FeatureLevel)
		}
	}
	return level
}
