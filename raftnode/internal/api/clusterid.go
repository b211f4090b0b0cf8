package api

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/lookupclient/apiv1"
)

// CheckCluster returns CLUSTER_MISMATCH if the caller expects a different cluster than this
// server's. It accepts a caller that expects none, and any caller while the server has no cluster.
func (s *Server) CheckCluster(expected string) error {
	own := s.backend.Cluster()
	if own == "" || expected == "" || own == expected {
		return nil
	}
	return s.clusterMismatch(expected)
}

func (s *Server) clusterMismatch(expected string) error {
	own := s.backend.Cluster()
	return fail(apiv1.ReasonClusterMismatch, map[string]string{"cluster": own}, "this server belongs to cluster %s, but the caller expects %.80q; nothing was changed", own, expected)
}

// exchangeClusterID sends the cluster ID in the response header, and rejects a caller that expects
// a different cluster.
func (s *Server) exchangeClusterID(ctx context.Context, set func(metadata.MD) error) error {
	if own := s.backend.Cluster(); own != "" {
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
