package api

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/snapshot"
)

// registrationWait is how long a call waits for new servers to announce their feature level. The
// servers of a new or restored cluster do that a moment after its first election.
const registrationWait = 3 * time.Second

// requireLifecycleLevel raises the cluster to [fsm.LifecycleLevel], or returns UNSUPPORTED_VERSION.
// feature names what needs the level.
func (t leaderHandle) requireLifecycleLevel(ctx context.Context, feature string) error {
	if t.group.View().Cluster.FeatureLevel >= fsm.LifecycleLevel {
		return nil
	}
	t.awaitRegistrations(ctx)
	reached, err := t.driver.ReachLevel(ctx, fsm.LifecycleLevel)
	if err != nil {
		return outcomeError(err)
	}
	if !reached {
		return fail(apiv1.ReasonUnsupportedVersion, nil, "not all servers are known to support %s: finish upgrading and starting them; nothing was changed", feature)
	}
	return nil
}

// awaitRegistrations waits until every server in Raft's configuration is registered, for at most
// registrationWait.
func (t leaderHandle) awaitRegistrations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, registrationWait)
	defer cancel()
	servers := t.group.Servers()
	_, _ = t.group.Await(ctx, func(v *snapshot.View) bool { // if one is not, the level is not reached
		return !slices.ContainsFunc(servers, func(s group.Server) bool {
			_, registered := v.Server(s.Name)
			return !registered
		})
	})
}
