package api

import (
	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/watch"
)

func (s *Server) newWatchService() *watch.Service {
	return watch.New(watch.Config{
		Name:     func() string { return s.Backend.Self().Name },
		Source:   func() (watch.Source, error) { return s.RequireGroup() },
		ReadView: s.BoundedReadView,
		Stopping: s.Stopping,
	})
}

// Watch streams the events that match a request, in log order.
func (s *Server) Watch(req *apiv1.WatchRequest, stream grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	caller := access.CallerOf(stream.Context())
	if err := caller.Authorize(apiv1.Placements_Watch_FullMethodName, req); err != nil {
		return err
	}
	return apimsg.AsStatus(s.watching.Watch(req, stream))
}

// Watching returns the server's watch statistics.
func (s *Server) Watching() watch.Stats { return s.watching.Stats() }
