package raftnode

import (
	"context"
	"os"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// SetExit replaces os.Exit with f until reset is called.
func SetExit(f func(code int)) (reset func()) {
	exit = f
	return func() { exit = os.Exit }
}

// OfflineReadError exposes offlineReadError.
var OfflineReadError = offlineReadError

// Group returns the Raft group, or nil if it is not open yet.
func (n *Node) Group() *raftgroup.Group { return n.group() }

// FreshView returns the view of a linearizable read.
func (n *Node) FreshView(ctx context.Context) (*snapshot.View, error) { return n.readIndex.View(ctx) }

// FounderAddresses returns the addresses that the founders had when they formed the cluster.
func (n *Node) FounderAddresses() (list []string) {
	for _, f := range n.identity().BootstrapServers {
		list = append(list, f.Address)
	}
	return list
}

// Founders returns the names of the servers that formed the cluster.
func (n *Node) Founders() (names []string) {
	for _, f := range n.identity().BootstrapServers {
		names = append(names, f.Server)
	}
	return names
}

// LeasedLookup looks up an identity under the server's read lease, as the API does. ok reports
// whether the lease was valid.
func (n *Node) LeasedLookup(id placement.Identity) (e placement.Entry, ok bool) {
	v, l, now := backend{n}.Leased()
	if l == nil {
		return placement.Entry{}, false
	}
	e, _ = v.Lookup(id)
	return e, l.Left(now) > 0
}

// KeepMember renews a member's lease, if this server is the leader.
func (n *Node) KeepMember(ctx context.Context, inc placement.Incarnation) {
	if d := n.driver(); d != nil {
		_, _ = d.Resume(ctx, inc)
	}
}

// ServeMember serves a member's stream, as the API does.
func (n *Node) ServeMember(s grpc.BidiStreamingServer[apiv1.FromMember, apiv1.ToMember]) error {
	return n.api.Session(s)
}

// ServeWatch streams events, as the API does.
func (n *Node) ServeWatch(req *apiv1.WatchRequest, s grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	return n.api.Watch(req, s)
}

// HasSession reports whether a member has a stream to this server.
func (n *Node) HasSession(inc placement.Incarnation) bool {
	d := n.driver()
	return d != nil && d.Attached(inc)
}

// PeerConnections returns the number of connections to other servers, including idle ones.
func (n *Node) PeerConnections() int { return n.peers.Len() }

// Gateway returns the connection over which the HTTP port calls the API.
func (n *Node) Gateway() grpc.ClientConnInterface { return n.servers.gateway }

// ForgetEvents discards the events in memory.
func (n *Node) ForgetEvents() { n.group().Events().Begin(n.group().View()) }
