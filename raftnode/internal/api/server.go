package api

import (
	"sync"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/admission"
	"github.com/berth/berth/raftnode/internal/intake"
	"github.com/berth/berth/raftnode/internal/serving"
	"github.com/berth/berth/raftnode/internal/watch"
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

	*serving.Base
	pins      listPins
	watching  *watch.Service
	exports   exportSlots
	memory    intake.Memory
	admission *admission.Control

	stop func() // closes Stopping
}

// New returns the API server for b. t creates spans for the waits within a call, and may be nil.
func New(b serving.Backend, t trace.Tracer) *Server {
	stopping := make(chan struct{})
	s := &Server{
		Base: &serving.Base{Backend: b, Tracer: t, Stopping: stopping}, exports: make(exportSlots, exportsMax),
		admission: admission.New(), stop: sync.OnceFunc(func() { close(stopping) }),
	}
	s.watching = s.newWatchService()
	return s
}

// Stop ends member streams and watches, whose clients then reconnect to another server, and drops
// the pinned views of lists.
func (s *Server) Stop() {
	s.stop()
	s.pins.close()
}

// Register adds the services to a gRPC server. That server must use [intake.Codec] and accept messages of
// [intake.ReceiveBytesMax].
func (s *Server) Register(to grpc.ServiceRegistrar) {
	g := intake.Registrar{ServiceRegistrar: to, Memory: &s.memory}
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

// Reserve returns an empty reservation for a request of a client.
func (s *Server) Reserve(client string) *intake.Reservation {
	return s.memory.Reserve(client)
}
