// Package read makes reads linearizable on any server, in two ways.
//
// [IndexBatcher] implements Raft's ReadIndex: it gets a log index from a leader that has just
// confirmed its leadership, and waits until the local state has reached it. That costs a round trip
// and, unless the read is a lookup, a commit.
//
// [LeaseRenewer] keeps a read lease, under which a follower serves reads locally. The lease rules
// (H1 to H5) are defined in docs/internals/leases.md.
package read

import (
	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/berth/berth/raftnode/lease"
)

// Config configures an [IndexBatcher] or a [LeaseRenewer].
type Config struct {
	// Name is this server's name.
	Name string
	// Conn returns the connection to another server.
	Conn func(server string) (*grpc.ClientConn, error)
	// Now reads the lease clock.
	Now func() lease.Instant
	// Logger receives the log.
	Logger hclog.Logger
}
