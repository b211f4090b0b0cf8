package raftnode

import (
	"context"
	"os"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/snapshot"
)

// SetExit has f called in the place of the end of the process, until the returned function is called.
func SetExit(f func(code int)) (reset func()) {
	exit = f
	return func() { exit = os.Exit }
}

// EndedError is the error for the data directory of a server that has ended.
var EndedError = offlineReadError

// Group is the server's part in the Raft group; nil while it has none.
func (n *Node) Group() *group.Group { return n.group() }

// FreshView returns a view as a linearizable read gets it.
func (n *Node) FreshView(ctx context.Context) (*snapshot.View, error) { return n.readIndex.View(ctx) }

// FounderAddresses are where the servers that formed the cluster were then.
func (n *Node) FounderAddresses() (list []string) {
	for _, f := range n.identity().Founders {
		list = append(list, f.Address)
	}
	return list
}

// Founders are the names of the servers that formed the cluster.
func (n *Node) Founders() (names []string) {
	for _, f := range n.identity().Founders {
		names = append(names, f.Server)
	}
	return names
}

// LeasedLookup looks an identity up under the server's read lease, as the API does; ok says whether it has one that serves.
func (n *Node) LeasedLookup(id placement.Identity) (e placement.Entry, ok bool) {
	v, l, now := backend{n}.Leased()
	if l == nil {
		return placement.Entry{}, false
	}
	e, _ = v.Lookup(id)
	return e, l.Left(now) > 0
}

// KeepMember renews the lease of a member, when this server leads.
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

// HasSession says whether a member has a session with this server.
func (n *Node) HasSession(inc placement.Incarnation) bool {
	d := n.driver()
	return d != nil && d.Attached(inc)
}

// Acquaintances is how many servers this one keeps a connection to, or would.
func (n *Node) Acquaintances() int { return n.peers.Len() }

// Gateway is the connection over which the server's HTTP port passes all calls on.
func (n *Node) Gateway() grpc.ClientConnInterface { return n.servers.gateway }
