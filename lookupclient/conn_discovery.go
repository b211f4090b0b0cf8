package lookupclient

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// discoverTimeout limits one Discover call.
const discoverTimeout = 2 * time.Second

// discoverServers fetches the server list from any healthy server. The call runs no hooks and has
// no span.
func (c *Conn) discoverServers() (*apiv1.Servers, bool) {
	if c.Cluster() == "" {
		return nil, false // the application's first call decides which cluster the client belongs to
	}
	ctx, cancel := context.WithTimeout((&balancer.Route{Stats: c.stats}).Context(c.ctx), discoverTimeout)
	defer cancel()
	var header metadata.MD
	resp, err := apiv1.NewClusterClient(c.cc).Discover(c.withClusterID(ctx), &apiv1.DiscoverRequest{}, grpc.Header(&header))
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return nil, false
	}
	if own, other := c.checkClusterID(header); err != nil || other != nil || !own {
		return nil, true
	}
	return resp.Servers, true
}
