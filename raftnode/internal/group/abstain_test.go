package group_test

import (
	"testing"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A voter that has lost its disk, and does not know it yet, must not count toward a commit. Its old
// disk may come back without those entries.
func TestGroup_VoterLostItsDisk_DoesNotCount(t *testing.T) {
	wiped := ""
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		c.agree()
		n, whole := c.others(l)[0], c.others(l)[1]
		n.kill()
		wiped, n.dir, n.disk, n.began = n.name, t.TempDir(), raftnodetest.NewDisk(), false
		n.start()
		l.mustPropose(place("whole"))
		c.rules.add(&rule{from: l.name, to: whole.name, kinds: []group.Message{rafttransport.Append}, drop: true})
		if r, err := l.propose(place("lost")); err == nil {
			t.Errorf("committed by the leader and an empty disk: %v", r.Verdict)
		}
	}, withConfig(func(c *group.Config) {
		if c.Server == wiped {
			c.BootstrapServers, c.Abstains = nil, func() bool { return true }
		}
	}))
}
