package serving

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/peers/levels"
	"github.com/berth/berth/snapshot"
)

// registrationWait is how long a call waits for new servers to announce their feature level. The
// servers of a new or restored cluster do that a moment after its first election.
const registrationWait = 3 * time.Second

// RequireLevel returns UNSUPPORTED_VERSION unless the cluster has a feature level. feature names what
// needs the level. A level below [fsm.FinalizedLevel] is raised here, by the first use of a feature.
func (t Leader) RequireLevel(ctx context.Context, level uint32, feature string) error {
	if t.Group.View().Cluster.FeatureLevel >= level {
		return nil
	}
	t.AwaitRegistrations(ctx, level)
	reached, err := t.reachLevel(ctx, level, feature)
	if err != nil {
		return apimsg.OutcomeError(err)
	}
	if !reached {
		return levelError(t.Census(), level, feature)
	}
	return nil
}

// reachLevel is like RequireLevel, but does not wait for registrations. The error is a proposal's.
func (t Leader) reachLevel(ctx context.Context, level uint32, feature string) (bool, error) {
	if t.Group.View().Cluster.FeatureLevel >= level {
		return true, nil
	}
	if level >= fsm.FinalizedLevel || t.Census().Common() < level {
		return false, nil
	}
	_, ok, err := t.Backend.RaiseLevel(ctx, level, "first use of "+feature)
	return ok, err
}

// Census returns the feature levels that the servers support.
func (t Leader) Census() levels.Census { return levels.Take(t.Group.View(), t.Group.Servers()) }

// AwaitRegistrations waits until it is known whether all servers support a level, for at most
// registrationWait.
func (t Leader) AwaitRegistrations(ctx context.Context, level uint32) {
	ctx, cancel := context.WithTimeout(ctx, registrationWait)
	defer cancel()
	servers := t.Group.Servers()
	_, _ = t.Group.Await(ctx, func(v *snapshot.View) bool { // the caller checks the result
		c := levels.Take(v, servers)
		return c.Common() > 0 || c.RulesOut(level)
	})
}

// levelError returns the error for a feature that needs a level that the cluster lacks.
func levelError(c levels.Census, level uint32, feature string) error {
	next := "run: berth upgrade finalize"
	if old := c.Below(level); len(old) > 0 {
		steps := "finish upgrading and starting the servers (" + strings.Join(old, ", ") + ")"
		if level < fsm.FinalizedLevel {
			next = steps
		} else {
			next = steps + ", then " + next
		}
	}
	return apimsg.Errorf(apiv1.ReasonUnsupportedVersion, LevelData(level),
		"the cluster needs feature level %d for %s; nothing was changed. First %s", level, feature, next)
}

// LevelData returns the error metadata that names a feature level.
func LevelData(level uint32) map[string]string {
	return map[string]string{"featureLevel": strconv.FormatUint(uint64(level), 10)}
}
