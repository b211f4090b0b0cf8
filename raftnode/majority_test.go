package raftnode_test

// These tests check one rule: if a majority of the committed configuration runs and is connected, it
// elects a leader, whichever changes of servers any of them has missed.

import (
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestMajority_ElectsAfterMissedChanges(t *testing.T) {
	for name, change := range map[string]func(c *changingCluster, s1, s2, s3 *raftnodetest.Server){
		"a replacement": func(c *changingCluster, _, s2, s3 *raftnodetest.Server) {
			c.stop(s3)
			c.add()
			c.remove(s2)
		},
		"the log ends in a snapshot": func(c *changingCluster, _, s2, s3 *raftnodetest.Server) {
			c.stopAfterSnapshot(s3)
			c.add()
			c.remove(s2)
		},
		"its own promotion": func(c *changingCluster, s1, s2, _ *raftnodetest.Server) {
			c.addAndStopBeforePromotion()
			c.add()
			c.remove(s1)
			c.remove(s2)
		},
		"two servers are newer than the snapshot": func(c *changingCluster, s1, s2, _ *raftnodetest.Server) {
			c.compactLogs()
			c.stop(c.add())
			c.add()
			c.remove(s1)
			c.remove(s2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withChangingCluster(t, func(c *changingCluster) {
				change(c, c.Servers[0], c.Servers[1], c.Servers[2])
				c.tryEachMajority()
			})
		})
	}
}

func TestMajority_ElectsAfterRandomChanges(t *testing.T) {
	first := testseed.Get(t)
	for round := range uint64(longtest.Rounds(60, 2)) {
		t.Run(fmt.Sprint("seed ", first+round), func(t *testing.T) {
			r := rand.New(rand.NewPCG(first+round, 0))
			withChangingCluster(t, func(c *changingCluster) {
				for range 3 + r.IntN(6) {
					c.takeRandomStep(r)
				}
				c.tryEachMajority()
			})
		})
	}
}

// changingCluster is a cluster whose servers a test adds, stops and removes.
type changingCluster struct {
	*raftnodetest.Cluster
	t       *testing.T
	voters  []*raftnodetest.Server // of the committed configuration
	removed []*raftnodetest.Server
	join    map[string][]string // by server; it never changes, like a command line
	drops   atomic.Pointer[func(to, message string) bool]
}

const entriesPerSnapshot = 100

// withChangingCluster runs test in virtual time, with three voters.
func withChangingCluster(t *testing.T, test func(*changingCluster)) {
	c := &changingCluster{join: map[string][]string{}}
	nodetest.WithCluster(t, 3, c.configure, func(t *testing.T, cluster *raftnodetest.Cluster) {
		c.t, c.Cluster, c.voters = t, cluster, slices.Clone(cluster.Servers)
		for _, s := range c.voters {
			nodetest.AwaitReady(t, cluster, s)
		}
		test(c)
	})
}

func (c *changingCluster) configure(config *raftnode.Config) {
	config.Join, config.Expect = config.Join[:3], 3
	if join, isAdded := c.join[config.Name]; isAdded {
		config.Join, config.Expect = join, 0
	}
	config.Seams.SnapshotEntries = entriesPerSnapshot
	config.Seams.Intercept = func(to, message string, _ bool) error {
		if drops := c.drops.Load(); drops != nil && (*drops)(to, message) {
			return errors.New("dropped")
		}
		return nil
	}
}

// takeRandomStep takes one of the steps after which a majority of two to five voters still runs.
func (c *changingCluster) takeRandomStep(r *rand.Rand) {
	voters, running := len(c.voters), len(c.Others())
	s := c.voters[r.IntN(voters)]
	steps := []func(){func() { c.add(); c.remove(s) }}
	allow := func(runningAfter, votersAfter int, more ...func()) {
		if runningAfter > votersAfter/2 && votersAfter >= 2 && votersAfter <= 5 {
			steps = append(steps, more...)
		}
	}
	allow(running+1, voters+1, func() { c.add() })
	allow(running, voters+1, c.addAndStopBeforePromotion)
	if s.Node == nil {
		allow(running, voters-1, func() { c.remove(s) })
	} else {
		allow(running-1, voters-1, func() { c.remove(s) })
		allow(running-1, voters, func() { c.stop(s) }, func() { c.stopAfterSnapshot(s) })
	}
	steps[r.IntN(len(steps))]()
}

func (c *changingCluster) await(what string, done func() bool) {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("setup: still waiting until %s", what)
		}
	}
}

func hasVoter(g *raftgroup.Group, name string) bool {
	return g != nil && slices.Contains(g.Servers(), raftgroup.Server{Name: name, Voter: true})
}

func (c *changingCluster) commitEntry() {
	if _, err := c.Leader(nil).Node.Group().CheckLeadership(c.t.Context(), 0); err != nil {
		c.t.Fatal(err)
	}
}

func (c *changingCluster) nextName() string { return fmt.Sprint("s", len(c.Servers)+1) }

// add starts a new server, and waits until its promotion is committed.
func (c *changingCluster) add() *raftnodetest.Server {
	leader := c.Leader(nil).Node
	s := c.Add(c.nextName())
	c.t.Log("add", s.Name)
	c.join[s.Name] = []string{leader.RaftAddr()}
	s.Start()
	c.await("it is promoted", func() bool { return hasVoter(leader.Group(), s.Name) })
	c.commitEntry()
	c.voters = append(c.voters, s)
	return s
}

// addAndStopBeforePromotion adds a voter whose own log has it as a non-voter.
func (c *changingCluster) addAndStopBeforePromotion() {
	leader, name := c.Leader(nil).Node.Group(), c.nextName()
	c.drops.Store(new(func(to, _ string) bool {
		time.Sleep(time.Microsecond) // Raft replicates a configuration just before it reports it
		return to == name && hasVoter(leader, name)
	}))
	defer c.drops.Store(nil)
	s := c.add()
	if hasVoter(s.Node.Group(), name) {
		c.t.Fatalf("setup: %s knows of its promotion", name)
	}
	c.stop(s)
}

func (c *changingCluster) stop(s *raftnodetest.Server) {
	c.t.Log("stop", s.Name)
	s.Kill()
	time.Sleep(2 * time.Second) // for a failover
}

// compactLogs writes until the leader's log has none of its current entries.
func (c *changingCluster) compactLogs() {
	log := c.Leader(nil).Node.Group().Transport().LogStore()
	last := nodetest.Must(log.LastIndex())
	c.await("the log is compacted", func() bool {
		for range entriesPerSnapshot / 10 {
			c.commitEntry()
		}
		return nodetest.Must(log.FirstIndex()) > last+1
	})
}

// stopAfterSnapshot stops a server when it has installed a snapshot, and has no entries.
func (c *changingCluster) stopAfterSnapshot(s *raftnodetest.Server) {
	c.stop(s)
	c.compactLogs()
	var sent atomic.Bool
	c.drops.Store(new(func(to, message string) bool {
		if to == s.Name && message == "snapshot" {
			sent.Store(true)
		}
		return to == s.Name && message == "append" && sent.Load()
	}))
	defer c.drops.Store(nil)
	c.t.Log("send a snapshot to", s.Name)
	s.Start()
	c.await("it has only a snapshot", func() bool {
		g := s.Node.Group()
		return g != nil && nodetest.Must(g.Transport().LogStore().LastIndex()) == 0
	})
	c.stop(s)
}

func (c *changingCluster) remove(s *raftnodetest.Server) {
	c.t.Log("remove", s.Name)
	removeServer(c.t, c.Cluster, c.Others(s)[0], s.Name)
	s.Kill()
	c.voters = slices.DeleteFunc(c.voters, func(v *raftnodetest.Server) bool { return v == s })
	c.removed = append(c.removed, s)
}

// tryEachMajority stops all servers, and then starts each smallest majority from that state.
func (c *changingCluster) tryEachMajority() {
	for _, s := range c.Servers {
		s.Kill()
	}
	// A run without a leader must not cost a server anything that it needs later.
	for _, s := range c.voters {
		s.Start()
		time.Sleep(time.Second)
		s.Kill()
	}
	for set := range uint(1) << len(c.voters) {
		if bits.OnesCount(set) != len(c.voters)/2+1 {
			continue
		}
		var majority []*raftnodetest.Server
		for i, s := range c.voters {
			if set&(1<<i) != 0 {
				majority = append(majority, s)
			}
		}
		c.tryMajority(majority)
	}
}

// tryMajority expects one of the servers to lead, although the last removed server runs too.
func (c *changingCluster) tryMajority(majority []*raftnodetest.Server) {
	var names []string
	for _, s := range majority {
		names = append(names, s.Name)
		defer c.startOnCopy(s)()
	}
	if n := len(c.removed); n > 0 {
		defer c.startOnCopy(c.removed[n-1])()
	}
	leads := func(s *raftnodetest.Server) bool { return s.Node.IsLeader() }
	const limit = 10 * time.Second
	for begin := time.Now(); !slices.ContainsFunc(majority, leads); time.Sleep(50 * time.Millisecond) {
		if time.Since(begin) > limit {
			c.t.Errorf("%v, of %d voters, have no leader after %v", names, len(c.voters), limit)
			return
		}
	}
}

// startOnCopy starts a server on a copy of its data directory, so that it forgets this run.
func (c *changingCluster) startOnCopy(s *raftnodetest.Server) (stop func()) {
	original := s.Dir
	s.Dir = c.t.TempDir()
	if err := os.CopyFS(s.Dir, os.DirFS(original)); err != nil {
		c.t.Fatal(err)
	}
	s.Start()
	return func() {
		s.Kill()
		_ = os.RemoveAll(s.Dir) // the test's cleanup reports an error
		s.Dir = original
	}
}
