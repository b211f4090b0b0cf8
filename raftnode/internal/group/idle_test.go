package group_test

import (
	"testing"
	"time"
)

// An idle group is cheap: followers get heartbeats, but not the same commit index over and over.
func TestIdle_SendsFewMessages(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		c.agree()
		time.Sleep(time.Second)
		for _, n := range c.others(l) {
			const seconds, limit = 10, 30
			before := c.rules.sentTo(n.name)
			time.Sleep(seconds * time.Second)
			if sent := c.rules.sentTo(n.name) - before; sent > seconds*limit {
				t.Errorf("%s was sent %d messages a second, want %d at most", n.name, sent/seconds, limit)
			}
		}
	})
}

// All servers soon learn the commit index even if no entry follows, including a server that has
// restarted.
func TestIdle_FollowersLearnCommitIndex(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		soon := func(n *node, index uint64, limit time.Duration) {
			t.Helper()
			begin := time.Now()
			c.await(n, index)
			if d := time.Since(begin); d > limit {
				t.Errorf("%s learned the commit index after %v, want at most %v", n.name, d, limit)
			}
		}
		for range 20 {
			time.Sleep(333 * time.Millisecond)
			r := l.mustPropose(place("a"))
			for _, n := range c.others(l) {
				soon(n, r.Index, 2*c.timing.Commit)
			}
		}
		index := l.group.View().Index
		for _, n := range c.others(l) {
			n.kill()
			n.start()
			soon(n, index, c.timing.Election)
		}
	})
}
