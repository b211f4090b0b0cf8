package group_test

import (
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/grouptest"
)

// An idle group is cheap: followers get heartbeats, but not the same commit index over and over.
func TestIdle_SendsFewMessages(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Agree()
		time.Sleep(time.Second)
		for _, n := range c.Others(l) {
			const seconds, limit = 10, 30
			before := c.Rules.SentTo(n.Name)
			time.Sleep(seconds * time.Second)
			if sent := c.Rules.SentTo(n.Name) - before; sent > seconds*limit {
				t.Errorf("%s was sent %d messages a second, want %d at most", n.Name, sent/seconds, limit)
			}
		}
	})
}

// All servers soon learn the commit index even if no entry follows, including a server that has
// restarted.
func TestIdle_FollowersLearnCommitIndex(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		soon := func(n *grouptest.Node, index uint64, limit time.Duration) {
			t.Helper()
			begin := time.Now()
			c.Await(n, index)
			if d := time.Since(begin); d > limit {
				t.Errorf("%s learned the commit index after %v, want at most %v", n.Name, d, limit)
			}
		}
		for range 20 {
			time.Sleep(333 * time.Millisecond)
			r := l.MustPropose(grouptest.Place("a"))
			for _, n := range c.Others(l) {
				soon(n, r.Index, 2*c.Timing.Commit)
			}
		}
		index := l.Group.View().Index
		for _, n := range c.Others(l) {
			n.Kill()
			n.Start()
			soon(n, index, c.Timing.Election)
		}
	})
}
