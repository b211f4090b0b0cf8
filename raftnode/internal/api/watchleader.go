package api

import (
	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/group"
)

// WatchLeader sends the leader that this server knows, and then each later one.
func (s *Server) WatchLeader(_ *apiv1.WatchLeaderRequest, stream grpc.ServerStreamingServer[apiv1.WatchLeaderResponse]) error {
	g, err := s.RequireGroup()
	if err != nil {
		return err
	}
	for {
		term, outdated := g.CommittedTerm()
		resp := &apiv1.WatchLeaderResponse{Server: s.Backend.Self().Name, Term: term}
		resp.Leader, _ = g.Leader()
		if x, ok := g.View().Server(resp.Leader); ok {
			resp.Address = x.GRPCAddress
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
		select {
		case <-outdated:
		case <-s.Stopping:
			return apimsg.OutcomeError(group.ErrClosed)
		case <-stream.Context().Done():
			return apimsg.AsStatus(stream.Context().Err())
		}
	}
}
