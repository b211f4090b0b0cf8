package raftnode

import (
	"context"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/api/diagnosis"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// backend adapts a Node to [serving.Backend].
type backend struct{ node *Node }

var _ serving.Backend = backend{}

// Self returns the server's properties.
func (b backend) Self() serving.Self {
	n := b.node
	return serving.Self{
		Name: n.config.Name, Incarnation: n.identity().Incarnation, RaftAddress: n.raftAddress, GRPCAddress: n.grpcAddress,
		HTTPAddress: n.httpAddress, Version: n.config.Version, Started: n.started, PlacementsMax: n.placementsMax(),
		AlarmsMax: n.alarmsMax(), IsDevelopment: n.config.Development,
	}
}

// Keys implements [serving.Backend].
func (b backend) Keys() *mtls.Keys { return b.node.keys }

// Cluster returns the cluster's ID, or "" if there is none yet.
func (b backend) Cluster() string { return b.node.Cluster() }

// Group returns the Raft group, or nil if it is not open yet.
func (b backend) Group() *raftgroup.Group { return b.node.group() }

// Driver returns the driver of the current tenure, or nil.
func (b backend) Driver() *leader.Driver { return b.node.driver() }

// ReadView returns a view that includes every write acknowledged before the call.
func (b backend) ReadView(ctx context.Context) (*snapshot.View, error) {
	return b.node.readIndex.View(ctx)
}

// LookupView implements [serving.Backend].
func (b backend) LookupView(ctx context.Context) (*snapshot.View, error) {
	return b.node.readIndex.LookupView(ctx)
}

// Leased returns the latest state, the read lease that covers it (or nil), and the current time.
func (b backend) Leased() (*snapshot.View, *raftgroup.ReadLease, lease.Instant) {
	g := b.node.group()
	if g == nil || b.node.inForce().NoReadLeases {
		return snapshot.Empty(), nil, 0
	}
	v, l, now := g.Leased()
	b.node.readLease.RecordRead(now)
	if l == nil {
		b.node.readLease.RecordMiss()
	}
	return v, l, now
}

// Monitor returns the server's record of failures and backups.
func (b backend) Monitor() *diagnosis.Monitor { return b.node.monitor }

// CountLookup counts a lookup.
func (b backend) CountLookup(p serving.Path) { b.node.metrics.lookups[p].Inc() }

// Logger implements [serving.Backend].
func (b backend) Logger() leader.Logger { return b.node.config.Logger }

// Peer returns a connection for forwarding calls to another server.
func (b backend) Peer(name string) (grpc.ClientConnInterface, error) {
	return b.node.peers.ForwardingConn(name)
}

// Quorum reports whether a majority of the voters responds.
func (b backend) Quorum(ctx context.Context) bool {
	g := b.node.group()
	return g != nil && b.node.peers.HasQuorum(ctx, g)
}

// RemoveServer removes a server from the cluster.
func (b backend) RemoveServer(ctx context.Context, name string) error {
	g := b.node.group()
	if g == nil {
		return raftgroup.ErrNotLeader
	}
	return b.node.membership.Remove(ctx, g, name)
}

// RaiseLevel raises the cluster's feature level.
func (b backend) RaiseLevel(ctx context.Context, level uint32, cause string) (previous uint32, ok bool, err error) {
	g := b.node.group()
	if g == nil {
		return 0, false, raftgroup.ErrNotLeader
	}
	return b.node.membership.RaiseLevel(ctx, g, level, cause)
}

// Transfer transfers leadership and returns the new leader's name.
func (b backend) Transfer(ctx context.Context, to string) (string, error) {
	g := b.node.group()
	if g == nil {
		return "", raftgroup.ErrNotLeader
	}
	return b.node.membership.Transfer(ctx, g, to)
}
