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

// awaitCreateLevel returns an error unless the cluster has the feature level that --create needs. Like a
// join, it waits until the cluster can tell, or ctx is done.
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

func checkCreateLevel(ctx context.Context, cluster apiv1.ClusterClient) error {
	status, err := cluster.Status(ctx, &apiv1.StatusRequest{})
	if err != nil || status.FeatureLevel >= fsm.PinLevel {
		return err
	}
	// A new cluster gets its level in the log entry that registers the last of its first servers.
	isUnregistered := func(s *apiv1.ServerInfo) bool { return s.FeatureLevel == 0 }
	if slices.ContainsFunc(status.Servers, isUnregistered) {
		return errClusterForming
	}
	return fmt.Errorf("--create needs feature level %d, and the cluster has %d; upgrade all servers, and run: berth upgrade finalize",
		fsm.PinLevel, status.FeatureLevel)
}
