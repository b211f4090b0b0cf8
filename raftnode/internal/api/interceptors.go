package api

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/forward"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// Unary is the unary interceptor of the public port. It rejects callers that expect another
// cluster, sets a timeout, and routes leader-only calls to the leader.
func (s *Server) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := s.exchangeClusterID(ctx, func(md metadata.MD) error { return grpc.SetHeader(ctx, md) }); err != nil {
		return nil, err
	}
	if err := requestlimit.RejectionOf(ctx); err != nil {
		return nil, err
	}
	return s.route(ctx, info.FullMethod, req, handler)
}

// route runs a client's call within its time budget, on the leader if the method requires that.
func (s *Server) route(ctx context.Context, method string, req any, handler grpc.UnaryHandler) (any, error) {
	ctx, cancel := serving.WithRequestBudget(ctx, req, serving.BudgetMargin)
	defer cancel()
	info := rpcinfo.Of(method)
	if !info.LeaderOnly || serving.IsStale(req) {
		resp, err := handler(ctx, req)
		return resp, apimsg.AsStatus(err)
	}
	if place, ok := req.(*apiv1.PlaceRequest); ok {
		if resp, err := s.lookUpFirst(ctx, place); resp != nil || err != nil {
			return resp, apimsg.AsStatus(err)
		}
	}
	c := &forward.Call{Server: s.Base, Method: method, Request: req, Handler: handler, IsWrite: info.Write}
	return c.Run(ctx)
}

// UnaryPeer is the unary interceptor of the peer port. It never forwards a call.
func (s *Server) UnaryPeer(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, cancel := serving.WithBudget(serving.WithForwarder(ctx), serving.ResponseMargin)
	defer cancel()
	resp, err := handler(ctx, req)
	return resp, apimsg.AsStatus(err)
}

// exchangeClusterID sends the cluster ID in the response header, and rejects a caller that expects
// a different cluster.
func (s *Server) exchangeClusterID(ctx context.Context, set func(metadata.MD) error) error {
	if own := s.Backend.Cluster(); own != "" {
		_ = set(metadata.Pairs(apiv1.ClusterHeader, own)) // fails only if there is no stream to send it on
	}
	for _, expected := range metadata.ValueFromIncomingContext(ctx, apiv1.ClusterHeader) {
		if err := s.CheckCluster(expected); err != nil {
			return err
		}
	}
	return nil
}

// Stream is the stream interceptor of the public port.
func (s *Server) Stream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := s.exchangeClusterID(stream.Context(), stream.SetHeader); err != nil {
		return err
	}
	return handler(srv, stream)
}
