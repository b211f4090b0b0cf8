package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// probeInterval is how often a gateway checks that the cluster accepts it.
const probeInterval = 5 * time.Second

// watchCluster does for a gateway what the lease does for a member. It returns nil when ctx is done,
// and an error if only a restart can help. An outage is no failure: the gateway still has its cache.
func (a *Agent) watchCluster(ctx context.Context, client *lookupclient.Client) error {
	members := apiv1.NewMembersClient(client.Conn())
	for ctxtime.Wait(ctx, probeInterval) {
		_, err := members.ListMembers(ctx, &apiv1.ListMembersRequest{PageSize: 1})
		switch {
		case err == nil:
			a.rejected.Store(false)
		case errors.Is(err, lookupclient.ErrClusterMismatch):
			return fmt.Errorf("the cluster was restored or replaced, so the gateway must restart: %w", err)
		case errors.Is(err, lookupclient.ErrPermissionDenied), isTLSAlert(err): // a new certificate needs no restart
			a.rejected.Store(true)
			a.report.warn("the cluster rejects this gateway", "error", err)
		}
	}
	return nil
}

// isTLSAlert reports whether no server was reached, and one has rejected the handshake, as it does
// for a revoked or expired certificate. The client keeps only the text of each server's error.
func isTLSAlert(err error) bool { return strings.Contains(err.Error(), "remote error: tls: ") }
