package raftnode_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// mixedCluster is a cluster of three servers that simulate versions by their feature levels.
type mixedCluster struct {
	*raftnodetest.Cluster
	nodetest.Log
	t      *testing.T
	levels map[string]uint32
}

// withLevels runs f once the servers have formed a cluster and registered.
func withLevels(t *testing.T, s1, s2, s3 uint32, f func(*testing.T, *mixedCluster)) {
	c := &mixedCluster{levels: map[string]uint32{"s1": s1, "s2": s2, "s3": s3}}
	nodetest.WithCluster(t, 3, func(config *raftnode.Config) {
		config.Seams.FeatureLevel = c.levels[config.Name]
		config.Logger = hclog.New(&hclog.LoggerOptions{Name: config.Name, Output: c})
	}, func(t *testing.T, cluster *raftnodetest.Cluster) {
		c.Cluster, c.t = cluster, t
		c.settle()
		f(t, c)
	})
}

func (c *mixedCluster) settle() {
	c.Leader(nil)
	time.Sleep(3 * time.Second)
}

// restartAt restarts servers, one at a time, as a version with the given level.
func (c *mixedCluster) restartAt(level uint32, servers ...*raftnodetest.Server) {
	for _, s := range servers {
		c.levels[s.Name] = level
		s.Stop()
		s.Start()
		c.settle()
	}
}

func (c *mixedCluster) wantLevel(when string, want uint32) *apiv1.StatusResponse {
	c.t.Helper()
	s := nodetest.Status(c.t, c.Cluster, c.Leader(nil))
	if s.FeatureLevel != want {
		c.t.Fatalf("%s: got feature level %d, want %d", when, s.FeatureLevel, want)
	}
	return s
}

// finalize calls FinalizeUpgrade through a follower.
func (c *mixedCluster) finalize() (*apiv1.FinalizeUpgradeResponse, error) {
	return apiv1.NewClusterClient(c.Dial("client", c.Others(c.Leader(nil))[0])).FinalizeUpgrade(c.t.Context(), &apiv1.FinalizeUpgradeRequest{})
}

// wantGauge checks a metric of the first server. label is the value of its only label, or "".
func (c *mixedCluster) wantGauge(name, label string, want float64) {
	c.t.Helper()
	for _, family := range nodetest.Must(c.Servers[0].Node.Metrics().Gather()) {
		for _, m := range family.Metric {
			if family.GetName() == name && (label == "" || m.Label[0].GetValue() == label) {
				if got := m.Gauge.GetValue(); got != want {
					c.t.Errorf("%s %s: got %v, want %v", name, label, got, want)
				}
				return
			}
		}
	}
	c.t.Errorf("%s %s is missing", name, label)
}

func TestLevel_NewCluster(t *testing.T) {
	for _, oldest := range []uint32{1, fsm.LifecycleLevel, fsm.FeatureLevel} {
		t.Run(fmt.Sprint(oldest), func(t *testing.T) {
			withLevels(t, fsm.FeatureLevel, fsm.FeatureLevel, oldest, func(t *testing.T, c *mixedCluster) {
				c.wantLevel("at first", oldest)
				c.restartAt(fsm.FeatureLevel, c.Servers[2])
				c.Add("s4").Start()
				c.settle()
				s := c.wantLevel("after an upgrade and a new server", oldest)
				if got, want := s.PendingUpgrade != nil, oldest < fsm.FeatureLevel; got != want || len(s.Servers) != 4 {
					t.Errorf("got %v, want 4 servers and a pending upgrade: %v", s, want)
				}
			})
		})
	}
}

func TestLevel_Finalize(t *testing.T) {
	withLevels(t, 1, 1, 1, func(t *testing.T, c *mixedCluster) {
		all := fsm.FeaturesBetween(1, fsm.FeatureLevel)
		c.restartAt(fsm.FeatureLevel, c.Servers[:2]...)
		want := &apiv1.PendingUpgrade{FeatureLevel: fsm.FeatureLevel, Enables: all, WaitsFor: []string{"s3"}}
		if got := c.wantLevel("during the upgrade", 1).PendingUpgrade; !proto.Equal(got, want) {
			t.Errorf("during the upgrade: got %v, want %v", got, want)
		}
		_, err := c.finalize()
		nodetest.WantReason(t, "during the upgrade", err, apiv1.ReasonUnsupportedVersion, "s3")

		c.restartAt(fsm.FeatureLevel, c.Servers[2])
		want.WaitsFor = nil
		if s := c.wantLevel("after the upgrade", 1); !proto.Equal(s.PendingUpgrade, want) || len(s.Problems) > 0 {
			t.Errorf("after the upgrade: got %v, want %v and no problems", s, want)
		}
		if n := c.Logged(`not final.*berth upgrade finalize.*feature_level=1 .*would_enable=.*the rebalancer`); n != 3 {
			t.Errorf("got %d log lines about finalizing, want one of each server", n)
		}
		c.wantGauge("berth_feature_level", "", 1)
		c.wantGauge("berth_feature_level_supported", "", fsm.FeatureLevel)
		c.wantGauge("berth_feature_enabled", "the rebalancer", 0)

		c.restartAt(fsm.LifecycleLevel, c.Servers[2])
		if n := c.Logged(`not final.*supported=3`); n != 0 {
			t.Errorf("after a downgrade: got %d log lines that advise finalizing, want none", n)
		}
		_, err = c.finalize()
		nodetest.WantReason(t, "after a downgrade", err, apiv1.ReasonUnsupportedVersion, "s3")
		c.restartAt(fsm.FeatureLevel, c.Servers[2])

		for _, want := range []*apiv1.FinalizeUpgradeResponse{{PreviousFeatureLevel: 1, Enabled: all}, {PreviousFeatureLevel: fsm.FeatureLevel}} {
			got, err := c.finalize()
			want.FeatureLevel, want.Read = fsm.FeatureLevel, got.GetRead()
			if err != nil || !proto.Equal(got, want) {
				t.Errorf("got %v, %v, want %v", got, err, want)
			}
		}
		c.settle()
		if got := c.wantLevel("after finalizing", fsm.FeatureLevel).PendingUpgrade; got != nil {
			t.Errorf("after finalizing: got %v, want no pending upgrade", got)
		}
		if n := c.Logged(`raised the feature level.*from=1 .*berth upgrade finalize`); n != 1 {
			t.Errorf("got %d log lines about the new level, want 1", n)
		}
		c.wantGauge("berth_feature_level", "", fsm.FeatureLevel)
		c.wantGauge("berth_feature_enabled", "the rebalancer", 1)
	})
}

func TestLevel_FirstUse(t *testing.T) {
	withLevels(t, 1, 1, 1, func(t *testing.T, c *mixedCluster) {
		c.restartAt(fsm.FeatureLevel, c.Servers...)
		nodetest.Must(apiv1.NewKindsClient(c.Dial("client", c.Servers[0])).SetKind(t.Context(), &apiv1.SetKindRequest{Name: "cart", Rebalance: new(true)}))
		c.settle()
		c.wantLevel("after using the rebalancer", fsm.LifecycleLevel)
	})
}

// A restore may be the way back to an older version.
func TestLevel_RestoreKeepsLevel(t *testing.T) {
	withLevels(t, 1, 1, 1, func(t *testing.T, c *mixedCluster) {
		c.restartAt(fsm.FeatureLevel, c.Servers...)
		c.Restore(c.Save())
		c.settle()
		if s := c.wantLevel("after the restore", 1); len(s.Servers) != 3 {
			t.Errorf("got %d servers, want 3", len(s.Servers))
		}
	})
}

func TestLevel_OldServer(t *testing.T) {
	withLevels(t, 0, 0, 0, func(t *testing.T, c *mixedCluster) {
		wantStop := func(what string, s *raftnodetest.Server) {
			t.Helper()
			c.levels[s.Name] = fsm.FeatureLevel - 1
			s.Start()
			select {
			case <-s.Node.Done():
			case <-time.After(time.Minute):
				t.Fatalf("%s: the old version is still running", what)
			}
			err := s.Node.Wait()
			r, ok := errors.AsType[*raftnode.RefusedError](err)
			if !errors.Is(err, raftnode.ErrVersion) || !errors.Is(err, fsm.ErrFeatureLevel) || !ok || !strings.Contains(r.Next, "the version that the others run") {
				t.Errorf("%s: got %v, want ErrVersion with a hint", what, err)
			}
			s.Node = nil
			c.settle()
			servers := c.wantLevel(what, fsm.FeatureLevel).Servers
			if len(servers) != 3 || c.Save().ServerCount() != 3 || servers[2].FeatureLevel != fsm.FeatureLevel {
				t.Errorf("%s: got %v, want the three servers unchanged", what, servers)
			}
			c.restartAt(fsm.FeatureLevel, s)
		}
		s3 := c.Servers[2]
		s3.Stop()
		wantStop("from its log", s3)
		if err := s3.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		s3.Stop()
		wantStop("from a snapshot", s3)
		wantStop("as a new server", c.Add("s4"))
		if s := nodetest.Status(t, c.Cluster, s3); len(s.Servers) != 4 || c.Logged(`too old for the cluster: server=s4`) != 1 {
			t.Errorf("got %v, want a logged rejection of s4, and s4 as a server once it is upgraded", s.Servers)
		}
	})
}

// isolateBeforeElection partitions s3 from the others after they have formed the cluster with it,
// but before their first election. It returns the leader.
func isolateBeforeElection(c *raftnodetest.Cluster) *raftnodetest.Server {
	for c.Servers[0].Node.Cluster() == "" || c.Servers[1].Node.Cluster() == "" {
		time.Sleep(time.Millisecond)
	}
	c.Servers[2].Isolate(true)
	return c.Leader(nil)
}

func TestLevel_FirstOwners(t *testing.T) {
	nodetest.WithRolesForming(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		shop := mtls.Profile{Role: role.Member}
		leader := c.Caller(isolateBeforeElection(c.Cluster), c.Issue("shop", shop))
		nodetest.WantReason(t, "a session", leader.Call(t.Context(), apiv1.Sessions_OpenSession_FullMethodName, &apiv1.OpenSessionRequest{Holder: "h"}),
			apiv1.ReasonNoLeader, "Start or remove: s3")
		nodetest.WantReason(t, "a lock", leader.Call(t.Context(), apiv1.Locks_AcquireLock_FullMethodName, &apiv1.AcquireLockRequest{Name: "job", Holder: "h"}),
			apiv1.ReasonNoLeader, "Start or remove: s3")

		time.AfterFunc(10*time.Second, func() { c.Servers[2].Isolate(false) })
		if err := c.Join(c.Client("shop", shop), "m1", "cart"); err != nil {
			t.Fatal(err)
		}
		v := nodetest.Must(c.Leader(nil).Node.FreshView(t.Context()))
		if got := v.Roster.Find("m1").Caller; got != "shop" || v.Cluster.FeatureLevel != fsm.FeatureLevel {
			t.Errorf("got owner %q at level %d, want shop at level %d", got, v.Cluster.FeatureLevel, fsm.FeatureLevel)
		}
	})
}

// The cluster was formed by an old version, and one bootstrap server first registers after the
// upgrade.
func TestLevel_LateFounder(t *testing.T) {
	level := uint32(1)
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.FeatureLevel = level }, func(t *testing.T, c *raftnodetest.Cluster) {
		isolateBeforeElection(c)
		time.Sleep(3 * time.Second)
		level = fsm.FeatureLevel
		for _, s := range c.Servers {
			s.Stop()
			s.Start()
		}
		c.Leader(nil)
		time.Sleep(3 * time.Second)
		c.Servers[2].Isolate(false)
		time.Sleep(15 * time.Second)
		if s := nodetest.Status(t, c, c.Leader(nil)); s.FeatureLevel != 1 || s.PendingUpgrade == nil || len(s.PendingUpgrade.WaitsFor) > 0 {
			t.Errorf("got %v, want level 1 with an upgrade that can be finalized", s)
		}
	})
}

// The servers restart after they have formed the cluster, and before it has had a leader.
func TestLevel_RestartBeforeFirstElection(t *testing.T) {
	restarted := false
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if !restarted {
			c.Seams.Intercept = func(string, string, bool) error { return errors.New("no route") }
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		time.Sleep(10 * time.Second)
		for _, s := range c.Servers {
			if s.Node.Group() == nil || s.Node.IsLeader() {
				t.Fatalf("setup: %s has no cluster, or leads it", s.Name)
			}
			s.Stop()
		}
		restarted = true
		for _, s := range c.Servers {
			s.Start()
		}
		c.Leader(nil)
		time.Sleep(3 * time.Second) // all servers have registered
		if got := nodetest.Status(t, c, c.Leader(nil)).FeatureLevel; got != fsm.FeatureLevel {
			t.Errorf("got feature level %d, want %d", got, fsm.FeatureLevel)
		}
	})
}
