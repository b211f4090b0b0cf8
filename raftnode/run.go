package raftnode

import (
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// run finds the cluster, opens the Raft group, and then keeps the server registered.
func (n *Node) run() error {
	if err := n.findCluster(); err != nil {
		return err
	}
	if err := n.applySettings(); err != nil { // a new server has just learned them
		return err
	}
	n.logAdoptedSettings()
	if err := n.awaitOtherClusters(); err != nil {
		return err
	}
	if err := n.loadFoundingLevel(); err != nil {
		return err
	}
	n.fetchRevocations()
	if err := n.openGroup(); err != nil {
		return err
	}
	n.tasks.Go(n.logGeneration)
	n.tasks.Go(n.logFeatureLevel)
	n.tasks.Go(n.compareReplicas)
	n.tasks.Go(n.recordStops)
	n.tasks.Go(n.persistCallers)
	n.tasks.Go(func() { n.settings.Run(n.ctx, n.group()) })
	n.tasks.Go(n.keepRevocations)
	n.tasks.Go(func() { n.peerService.AdoptRevocations(n.ctx) })
	n.tasks.Go(func() { n.monitor.PersistLastHosted(n.ctx) })
	n.tasks.Go(func() { n.peers.PruneRemoved(n.ctx, n.wasRemoved) })
	return n.bootstrap.KeepRegistered(n.ctx, n.group(), bootstrap.Registration{
		Record: n.record(), Certificate: n.certificateID, Local: n.peerService, Conn: n.peers.Conn,
	})
}

// wasRemoved reports whether a server has been removed from the cluster.
func (n *Node) wasRemoved(server string) bool {
	s, _ := n.group().View().Server(server)
	return s.Removed
}

// record returns what the replicated state should hold for this server.
func (n *Node) record() snapshot.Server {
	return snapshot.Server{
		Name: n.config.Name, Incarnation: n.identity().Incarnation, RaftAddress: n.raftAddress, GRPCAddress: n.grpcAddress,
		HTTPAddress: n.httpAddress, FeatureLevel: n.config.Seams.FeatureLevel, Version: n.config.Version,
	}
}

// awaitOtherClusters waits until no other cluster serves at a --join address, if this server could be
// its duplicate.
//
// On the first start after a restore, it also waits until the previous cluster's leases have expired.
// The snapshot lacks the joins and placements that happened after it was saved, so no identity may be
// placed while a member could still hold such a lease. That wait counts from the last sign of another
// cluster, which may have renewed leases until then.
func (n *Node) awaitOtherClusters() error {
	id := n.identity()
	if id.FormerTTL == 0 {
		return n.bootstrap.AwaitNoRivals(n.ctx, 0)
	}
	wait := lease.Stretch(max(id.FormerTTL, n.inForce().MemberTTL))
	n.config.Logger.Info("restored from a snapshot; waiting for the previous cluster's leases to expire", "wait", wait)
	if err := n.bootstrap.AwaitNoRivals(n.ctx, wait); err != nil {
		return err
	}
	id.FormerTTL = 0
	return n.saveIdentity(id)
}
