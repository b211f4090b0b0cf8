package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

const benchHost = "bench"

// start starts a cluster in which a user has a member, an identity of the given kind and a lock.
func start(t *testing.T, kind string) (*lookuptest.Cluster, Env) {
	c := lookuptest.Start(t, lookuptest.Config{Servers: 1, Members: []lookupclient.MemberConfig{
		{Name: "user", Kinds: map[string]lookupclient.Kind{kind: {}}},
	}})
	if _, _, err := c.Client().Place(t.Context(), placement.Identity{Kind: kind, Key: "42"}); err != nil {
		t.Fatal(err)
	}
	s := must.Value(c.Client().OpenSession(t.Context(), lookupclient.SessionConfig{Holder: "user", Now: c.Now}))
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	must.Value(s.Acquire(t.Context(), "nightly", lookupclient.LockOptions{}))
	return c, Env{Client: c.NewClient(benchHost), RunID: NewRunID(), Timeout: 5 * time.Second, Now: c.Now}
}

// contents lists the identities, members, sessions and locks of a cluster.
func contents(t *testing.T, c *lookuptest.Cluster) (all []string) {
	ctx, conn := t.Context(), c.Client().Conn()
	for _, p := range must.Value(apiv1.NewPlacementsClient(conn).List(ctx, &apiv1.ListRequest{})).Placements {
		all = append(all, fmt.Sprint("identity ", p.Key, " ", p.Epoch))
	}
	for _, m := range must.Value(apiv1.NewMembersClient(conn).ListMembers(ctx, &apiv1.ListMembersRequest{})).Members {
		all = append(all, "member "+m.Name)
	}
	for _, s := range must.Value(apiv1.NewSessionsClient(conn).ListSessions(ctx, &apiv1.ListSessionsRequest{})).Sessions {
		all = append(all, "session "+s.Holder)
	}
	for _, l := range must.Value(apiv1.NewLocksClient(conn).ListLocks(ctx, &apiv1.ListLocksRequest{})).Locks {
		all = append(all, "lock "+l.Name)
	}
	return all
}

func cleanup(t *testing.T, w Workload, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return w.Cleanup(ctx)
}

var workloads = map[string]struct {
	userKind string
	batch    int
	created  int // by Setup and 20 operations
	new      func(Env) Workload
}{
	"place":            {"cart", 1, 22, func(e Env) Workload { return Place(e, 2, false) }},
	"place batches":    {"cart", 8, 21, func(e Env) Workload { return Place(e, 1, true) }},
	"place on others":  {Kind, 1, 20, func(e Env) Workload { return Place(e, 0, false) }},
	"lookup":           {"cart", 1, 8, func(e Env) Workload { return Lookup(e, 1, 7) }},
	"lookup on others": {Kind, 1, 7, func(e Env) Workload { return Lookup(e, 0, 7) }},
	"lock":             {"cart", 1, 1, func(e Env) Workload { return Lock(e, func(error) {}) }},
}

// cleanupPaths has one workload for each way of cleaning up.
var cleanupPaths = []string{"place", "place on others", "lock"}

// afterRun runs 20 operations of each named workload and then calls check, which must clean up.
func afterRun(t *testing.T, names []string, check func(t *testing.T, c *lookuptest.Cluster, env Env, w Workload, before []string)) {
	for _, name := range names {
		tc := workloads[name]
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, env := start(t, tc.userKind)
				before, w := contents(t, c), tc.new(env)
				if err := w.Setup(t.Context()); err != nil {
					t.Fatal(err)
				}
				if r := Run(t.Context(), load(Config{Callers: 4, Batch: tc.batch, Count: 20}), w); r.Succeeded != 20 {
					t.Errorf("result = %+v, want 20 successes", r)
				}
				if got := contents(t, c); len(got) != len(before)+tc.created {
					t.Errorf("the cluster has %q, want %d more than %q", got, tc.created, before)
				}
				check(t, c, env, w, before)
			})
		})
	}
}

func wantClean(t *testing.T, c *lookuptest.Cluster, w Workload, before []string) {
	t.Helper()
	if err := cleanup(t, w, time.Minute); err != nil {
		t.Error(err)
	}
	if after := contents(t, c); !slices.Equal(after, before) {
		t.Errorf("the cluster has %q, want %q", after, before)
	}
}

func TestCleanup(t *testing.T) {
	afterRun(t, slices.Sorted(maps.Keys(workloads)), func(t *testing.T, c *lookuptest.Cluster, _ Env, w Workload, before []string) {
		wantClean(t, c, w, before)
	})
}

// Calls fail during a partition, which heals during the cleanup.
func TestCleanupAfterPartition(t *testing.T) {
	afterRun(t, cleanupPaths, func(t *testing.T, c *lookuptest.Cluster, _ Env, w Workload, before []string) {
		c.Cut(benchHost, "s1")
		r := Run(t.Context(), load(Config{Callers: 4, Count: 4, Timeout: time.Second}), targetFunc(
			func(ctx context.Context, first int64, n int) []error { return w.Call(ctx, 20+first, n) }))
		if r.Failed != 4 {
			t.Errorf("result = %+v, want 4 failures", r)
		}
		time.AfterFunc(2*time.Second, c.Heal)
		wantClean(t, c, w, before)
	})
}

func TestCleanupReportsRemains(t *testing.T) {
	afterRun(t, cleanupPaths, func(t *testing.T, c *lookuptest.Cluster, env Env, w Workload, _ []string) {
		c.Cut(benchHost, "s1")
		if err := cleanup(t, w, 2*time.Second); err == nil || !strings.Contains(err.Error(), env.RunID+"-* may remain") {
			t.Errorf("Cleanup = %v, want the names of what remains", err)
		}
	})
}

func TestSetupChecksHosts(t *testing.T) {
	for _, tc := range []struct {
		userKind string
		members  int
		want     error
	}{{Kind, 1, ErrKindInUse}, {"cart", 0, ErrNoMembers}} {
		synctest.Test(t, func(t *testing.T) {
			c, env := start(t, tc.userKind)
			before, w := contents(t, c), Place(env, tc.members, false)
			if err := w.Setup(t.Context()); !errors.Is(err, tc.want) {
				t.Errorf("Setup = %v, want %v", err, tc.want)
			}
			wantClean(t, c, w, before)
		})
	}
}

func TestExpiredSessionAborts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, env := start(t, "cart")
		ctx, abort := context.WithCancelCause(t.Context())
		defer abort(nil)
		before, w := contents(t, c), Lock(env, abort)
		if err := w.Setup(ctx); err != nil {
			t.Fatal(err)
		}
		c.Cut(benchHost, "s1")
		Run(ctx, load(Config{Count: 100}), w)
		if err := context.Cause(ctx); !errors.Is(err, lookupclient.ErrLeaseLost) {
			t.Errorf("cause = %v, want ErrLeaseLost", err)
		}
		c.Heal()
		wantClean(t, c, w, before)
	})
}
