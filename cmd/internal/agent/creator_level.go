package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

var errClusterForming = errors.New("not all servers have started yet")

// awaitCreateLevel returns an error unless the cluster has the feature level that --create needs. While the
// cluster is unreachable, overloaded or still forming, it retries until ctx is done, as a join does.
func awaitCreateLevel(ctx context.Context, cluster apiv1.ClusterClient, warn func(string, ...any)) error {
	for {
		err := checkCreateLevel(ctx, cluster)
		mayPass := isOutage(err) || errors.Is(err, lookupclient.ErrOverloaded) || errors.Is(err, errClusterForming)
		if !mayPass {
			return err
		}
		warn("waiting for the cluster's feature level, which --create needs", "error", err)
		if !ctxtime.Wait(ctx, retryDelayMax) {
			return err
		}
	}
}

// checkCreateLevel is one attempt of awaitCreateLevel.
func checkCreateLevel(ctx context.Context, cluster apiv1.ClusterClient) error {
	status, err := cluster.Status(ctx, &apiv1.StatusRequest{})
	if err != nil || status.FeatureLevel >= fsm.PinLevel {
		return err
	}
	// A new cluster has a low level until the last of its initial servers has registered, which raises the
	// level. So if a server has not registered yet, it is too early to reject the cluster.
	isUnregistered := func(s *apiv1.ServerInfo) bool { return s.FeatureLevel == 0 }
	if slices.ContainsFunc(status.Servers, isUnregistered) {
		return errClusterForming
	}
	return fmt.Errorf("--create needs feature level %d, and the cluster has %d; upgrade all servers, and run: berth upgrade finalize",
		fsm.PinLevel, status.FeatureLevel)
}
