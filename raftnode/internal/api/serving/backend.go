package serving

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/api/diagnosis"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Backend is what the API needs from its server. Its methods are safe for concurrent use.
type Backend interface {
	// Self returns the server's static properties.
	Self() Self
	// Cluster returns the cluster ID, or "" if the server has no cluster yet.
	Cluster() string
	// Group returns the server's Raft group, or nil if it has not started.
	Group() *raftgroup.Group
	// Driver returns the driver of the current tenure, or nil if the server is not the leader.
	Driver() *leader.Driver
	// ReadView returns a view that includes every write acknowledged before the call.
	ReadView(ctx context.Context) (*snapshot.View, error)
	// LookupView is like ReadView, but usually writes nothing, so the view's clock and blocks may be old.
	LookupView(ctx context.Context) (*snapshot.View, error)
	// Leased returns the newest published view, the read lease under which its settled placements
	// may be served, and the time at which that lease was checked. The lease is nil if there is no
	// valid one. Leased does not block.
	Leased() (v *snapshot.View, l *raftgroup.ReadLease, now lease.Instant)
	// Keys returns the server's certificate, CAs and revocations, or nil without TLS.
	Keys() *mtls.Keys
	// Monitor returns the server's record of failures and backups.
	Monitor() *diagnosis.Monitor
	// Logger returns the server's log.
	Logger() leader.Logger
	// CountLookup counts a lookup that took the given path.
	CountLookup(Path)
	// Peer returns a connection to another server.
	Peer(name string) (grpc.ClientConnInterface, error)
	// Quorum reports whether a majority of the voters is reachable.
	Quorum(ctx context.Context) bool
	// RemoveServer removes a server from the group. This server must be the leader. It returns
	// membership.ErrNeeded if the remaining servers would have no quorum.
	RemoveServer(ctx context.Context, name string) error
	// RaiseLevel raises the cluster's feature level, unless it has that level, and returns the level
	// that it had. This server must be the leader. ok is false if a server is not known to support
	// the level. cause is for the log.
	RaiseLevel(ctx context.Context, level uint32, cause string) (previous uint32, ok bool, err error)
	// Transfer transfers leadership to the named voter, or to the most up-to-date one if to is
	// empty. It returns the new leader.
	Transfer(ctx context.Context, to string) (string, error)
}

// Self holds a server's static properties.
type Self struct {
	Name, Incarnation                     string
	RaftAddress, GRPCAddress, HTTPAddress string
	Version                               string
	Started                               time.Time
	// PlacementsMax limits the number of placements while this server leads. Zero means no limit.
	PlacementsMax int
	// AlarmsMax does the same for alarms.
	AlarmsMax int
	// IsDevelopment indicates a cluster whose members may start on any database table.
	IsDevelopment bool
}

// Path is how a lookup was served, or why it could not be served under a read lease.
type Path uint8

// The paths of a lookup. A lookup that is counted as NoLease or NotSettled is then also counted as
// ByLeader.
const (
	// ByLease means that this server served the lookup locally, under its read lease.
	ByLease Path = iota
	// ByLeader means that the lookup was served after the leader confirmed its leadership.
	ByLeader
	// ByStale means that the lookup was served from the published view, which may be stale.
	ByStale
	// NoLease means that the server had no read lease valid for its view.
	NoLease
	// NotSettled means that the placement was not settled, so the read lease did not cover it.
	NotSettled
)
