package peer

import (
	"context"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

// Readiness runs the checks of /readyz. It also calls the requested voters, because this server would
// need them to replace the leader.
func (s *Service) Readiness(ctx context.Context, req *peerv1.ReadinessRequest) (*peerv1.ReadinessResponse, error) {
	resp := &peerv1.ReadinessResponse{}
	var calls sync.WaitGroup
	calls.Go(func() { resp.UnreachableVoters = s.unreachable(ctx, req.Voters) })
	if err := s.Ready(ctx); err != nil {
		resp.Failure = strings.ToValidUTF8(err.Error(), "?") // a path can be any bytes
	}
	calls.Wait()
	return resp, nil
}

// unreachable returns those of the named servers that do not respond. It skips names that are not in
// Raft's configuration, because the Pool retains every connection.
func (s *Service) unreachable(ctx context.Context, names []string) []string {
	g := s.Server.Group()
	if g == nil {
		return nil
	}
	servers := g.Servers()
	failed := make([]string, len(servers))
	var calls sync.WaitGroup
	for i, server := range servers {
		if server.Name == s.Name || !slices.Contains(names, server.Name) {
			continue
		}
		calls.Go(func() {
			if !s.Pool.responds(ctx, server.Name) {
				failed[i] = server.Name
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(failed, func(name string) bool { return name == "" })
}

// responds reports whether a server responds within probeTimeout. It waits out gRPC's backoff, because
// the server may have just restarted.
func (p *Pool) responds(ctx context.Context, server string) bool {
	conn, err := p.Conn(server)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err = peerv1.NewPeerClient(conn).Progress(ctx, &peerv1.ProgressRequest{}, grpc.WaitForReady(true))
	return err == nil
}
