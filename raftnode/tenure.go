package raftnode

import (
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
)

// onTenure starts the leader's work for a new tenure.
func (n *Node) onTenure(g *raftgroup.Group, t *raftgroup.Tenure, feed *raftgroup.Feed) {
	n.tasks.Go(func() { n.runTenure(g, t, feed) })
}

// runTenure runs the leader's work until the tenure ends.
func (n *Node) runTenure(g *raftgroup.Group, t *raftgroup.Tenure, feed *raftgroup.Feed) {
	c := n.inForce()
	d := leader.New(t, g, leader.Config{
		MemberTTL: c.MemberTTL, ReadLease: c.readLease(),
		BatchDelay:        min(keepaliveBatchDelay, c.MemberTTL/8),
		ActivationTimeout: c.ActivationTimeout, Logger: n.config.Logger,
		PlacementsMax: n.placementsMax, Now: n.config.Seams.Now,
	})
	n.mu.Lock()
	if t.Context().Err() != nil {
		n.mu.Unlock()
		return
	}
	n.mu.group, n.mu.driver = g, d // openGroup may not have stored the group yet
	n.mu.Unlock()
	n.config.Logger.Info("became leader", "term", t.Term)
	n.tasks.Go(func() { n.membership.Reconcile(t.Context(), g) })
	d.Run(feed)
	n.mu.Lock()
	if n.mu.driver == d {
		n.mu.driver = nil
	}
	n.mu.Unlock()
	n.config.Logger.Info("lost leadership", "term", t.Term)
}

// keepaliveBatchDelay is how long a keepalive waits to share another batch before it forces one. As
// a result, an idle cluster writes at most two entries a second, however many members it has.
const keepaliveBatchDelay = 500 * time.Millisecond

// driver returns the driver of the current tenure, or nil if there is none or it has ended.
func (n *Node) driver() *leader.Driver {
	n.mu.Lock()
	defer n.mu.Unlock()
	if d := n.mu.driver; d != nil && d.Tenure().Context().Err() == nil {
		return d
	}
	return nil
}

// IsLeader reports whether this server is the leader, as far as it knows.
func (n *Node) IsLeader() bool { return n.driver() != nil }
