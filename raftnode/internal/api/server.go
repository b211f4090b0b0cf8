package api

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/watch"
	"github.com/berth/berth/snapshot"
)

// Request limits.
const (
	// BatchMax is the maximum number of identities in one batch.
	BatchMax = apiv1.BatchMax
	// budgetDefault is the timeout of a call without a deadline, not counting the request's wait
	// time. budgetMax caps the timeout of every call.
	budgetDefault = 10 * time.Second
	budgetMax     = 60 * time.Second
	// responseMargin is reserved from the caller's deadline, so that an error with a reason arrives
	// before the caller times out.
	responseMargin = 50 * time.Millisecond
	// budgetMargin is reserved by a server that may wait for a leader. It leaves time to check for
	// a quorum and to respond.
	budgetMargin = quorumTimeout + 2*responseMargin
)

// Server implements the API services of one server.
type Server struct {
	apiv1.UnimplementedPlacementsServer
	apiv1.UnimplementedMembersServer
	apiv1.UnimplementedKindsServer
	apiv1.UnimplementedRebalancerServer
	apiv1.UnimplementedSessionsServer
	apiv1.UnimplementedLocksServer
	apiv1.UnimplementedBlocksServer
	apiv1.UnimplementedClusterServer
	apiv1.UnimplementedSnapshotsServer

	backend   Backend
	tracer    trace.Tracer // nil if tracing is off
	pins      listPins
	watching  *watch.Service
	exports   exportSlots
	memory    requestMemory
	admission *admissionControl

	// stopping is closed when the server stops. That ends member streams and watches.
	stopping chan struct{}
	stopOnce sync.Once
}

// New returns the API server for b. t creates spans for the waits within a call, and may be nil.
func New(b Backend, t trace.Tracer) *Server {
	s := &Server{
		backend: b, tracer: t, exports: make(exportSlots, exportsMax),
		admission: newAdmissionControl(), stopping: make(chan struct{}),
	}
	s.watching = s.newWatchService()
	return s
}

// Stop ends member streams and watches, whose clients then reconnect to another server, and drops
// the pinned views of lists.
func (s *Server) Stop() {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.pins.close()
}

// Register adds the services to a gRPC server. That server must use [Codec] and accept messages of
// [ReceiveBytesMax].
func (s *Server) Register(to grpc.ServiceRegistrar) {
	g := registrar{to, &s.memory}
	apiv1.RegisterPlacementsServer(g, s)
	apiv1.RegisterMembersServer(g, s)
	apiv1.RegisterKindsServer(g, s)
	apiv1.RegisterRebalancerServer(g, s)
	apiv1.RegisterSessionsServer(g, s)
	apiv1.RegisterLocksServer(g, s)
	apiv1.RegisterBlocksServer(g, s)
	apiv1.RegisterClusterServer(g, s)
	apiv1.RegisterSnapshotsServer(g, s)
}

// role returns the server's role in the Raft group.
func (s *Server) role() apiv1.Role_Name {
	g := s.backend.Group()
	if g == nil {
		return apiv1.Role_FORMING
	}
	if g.Tenure() != nil {
		return apiv1.Role_LEADER
	}
	for _, x := range g.Servers() {
		if x.Name == s.backend.Self().Name && x.Voter {
			return apiv1.Role_FOLLOWER
		}
	}
	return apiv1.Role_NONVOTER // also if the server has not received the configuration yet
}

// readInfo returns the Read field of a response that was served from v at level LEADER.
func (s *Server) readInfo(ctx context.Context, v *snapshot.View) *apiv1.Read {
	return &apiv1.Read{
		ServedBy: s.backend.Self().Name, Role: s.role(), Level: apiv1.Level_LEADER, Term: v.Term, Index: v.Index, ForwardedBy: forwardedBy(ctx),
	}
}

// group returns the Raft group, or NO_LEADER if it has not started.
func (s *Server) group() (*group.Group, error) {
	g := s.backend.Group()
	if g == nil && s.backend.Cluster() != "" {
		return nil, fail(apiv1.ReasonNoLeader, nil, "the server has not started Raft yet: it is loading its state, or was restored and is waiting for the previous cluster's leases to expire")
	}
	if g == nil {
		return nil, fail(apiv1.ReasonNoLeader, nil, "the server does not belong to a cluster yet: it is looking for its peers")
	}
	return g, nil
}
