package raftnode

import (
	"context"

	"google.golang.org/grpc"

	"github.com/berth/berth/raftnode/internal/api"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// backend is the Node as its API sees it.
type backend struct{ node *Node }

var _ api.Backend = backend{}

// Self is what is fixed about the server.
func (b backend) Self() api.Self {
	n := b.node
	return api.Self{
		Name: n.config.Name, Incarnation: n.identity().Incarnation, RaftAddress: n.raftAddress, GRPCAddress: n.grpcAddress,
		HTTPAddress: n.httpAddress, Version: n.config.Version, Started: n.started, PlacementsMax: n.config.PlacementsMax,
	}
}

// Cluster is the cluster's id.
func (b backend) Cluster() string { return b.node.Cluster() }

// Group is the server's part in the group.
func (b backend) Group() *group.Group { return b.node.group() }

// Driver does the work of the server's tenure.
func (b backend) Driver() *leader.Driver { return b.node.driver() }

// ReadView returns a view that has everything that was acknowledged before the call.
func (b backend) ReadView(ctx context.Context) (*snapshot.View, error) {
	return b.node.readIndex.View(ctx)
}

// Leased is the newest state, and the lease that it may be read under.
func (b backend) Leased() (*snapshot.View, *group.ReadLease, lease.Instant) {
	g := b.node.group()
	if g == nil || b.node.config.NoReadLeases {
		return snapshot.Empty(), nil, 0
	}
	v, l, now := g.Leased()
	b.node.readLease.RecordRead(now)
	if l == nil {
		b.node.readLease.RecordMiss()
	}
	return v, l, now
}

// Looked counts a look-up.
func (b backend) Looked(p api.Path) { b.node.metrics.lookups[p].Inc() }

// Peer is a connection to another server. Connections are kept, and clients may name any server, so there is none to one that is not known.
func (b backend) Peer(name string) (grpc.ClientConnInterface, error) {
	return b.node.peers.ForwardingConn(name)
}

// Quorum asks every voter whether it is there.
func (b backend) Quorum(ctx context.Context) bool {
	g := b.node.group()
	return g != nil && b.node.peers.HasQuorum(ctx, g)
}

// RemoveServer takes a server out of the group.
func (b backend) RemoveServer(ctx context.Context, name string) error {
	g := b.node.group()
	if g == nil {
		return group.ErrNotLeader
	}
	return b.node.membership.Remove(ctx, g, name)
}

// Transfer hands the leadership over.
func (b backend) Transfer(ctx context.Context, to string) (string, error) {
	g := b.node.group()
	if g == nil {
		return "", group.ErrNotLeader
	}
	return b.node.membership.Transfer(ctx, g, to)
}
