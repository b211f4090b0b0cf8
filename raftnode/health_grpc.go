package raftnode

import (
	"context"
	"time"

	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
)

// healthService is the gRPC health service. The service name "" reports liveness. "ready" and the name
// of the Placements service report the checks of /readyz. A lookup would cost a log entry each time, so
// the server's lag stands in for that check.
type healthService struct {
	*health.Server
	node *Node
}

// Check returns the current status. Clients leave a server because of it, so it must not be old.
func (h healthService) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	h.update()
	return h.Server.Check(ctx, req)
}

// run updates the status for watchers until ctx is canceled.
func (h healthService) run(ctx context.Context) {
	for h.update(); ctxtime.Wait(ctx, time.Second); {
		h.update()
	}
}

func (h healthService) update() {
	state := healthpb.HealthCheckResponse_NOT_SERVING
	if allOK(h.node.readinessChecks(h.node.checkLag, nil)) {
		state = healthpb.HealthCheckResponse_SERVING
	}
	for _, name := range []string{"ready", apiv1.Placements_ServiceDesc.ServiceName} {
		h.SetServingStatus(name, state)
	}
}
