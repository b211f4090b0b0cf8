package api

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/access"
	"github.com/berth/berth/raftnode/internal/watch"
)

func (s *Server) newWatchService() *watch.Service {
	return watch.New(watch.Config{
		Name:     func() string { return s.backend.Self().Name },
		Source:   func() (watch.Source, error) { return s.group() },
		ReadView: s.boundedReadView,
		Stopping: s.stopping,
	})
}

// Watch streams the events that match a request, in log order.
func (s *Server) Watch(req *apiv1.WatchRequest, stream grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	caller := access.CallerOf(stream.Context())
	if err := caller.Authorize(apiv1.Placements_Watch_FullMethodName, req); err != nil {
		return err
	}
	return asStatus(s.watching.Watch(req, stream))
}

// Watching returns the server's watch statistics.
func (s *Server) Watching() watch.Stats { return s.watching.Stats() }

// Marshal implements [encoding.CodecV2]. It passes a [watch.Encoded] message through unchanged.
func (c *codec) Marshal(message any) (mem.BufferSlice, error) {
	if b, ok := message.(watch.Encoded); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return c.CodecV2.Marshal(message)
}
