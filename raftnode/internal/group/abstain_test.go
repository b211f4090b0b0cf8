package group_test

import (
	"testing"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/grouptest"
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A voter that has lost its disk, and does not know it yet, must not count toward a commit. Its old
// disk may come back without those entries.
func TestCommit_IgnoresWipedVoter(t *testing.T) {
	wiped := ""
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Agree()
		n, whole := c.Others(l)[0], c.Others(l)[1]
		n.Kill()
		wiped, n.Dir, n.Disk, n.Began = n.Name, t.TempDir(), raftnodetest.NewDisk(), false
		n.Start()
		l.MustPropose(grouptest.Place("whole"))
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: whole.Name, Kinds: []group.Message{rafttransport.Append}, Drop: true})
		if r, err := l.Propose(grouptest.Place("lost")); err == nil {
			t.Errorf("Propose = %v with only the leader and a wiped voter, want an error", r.Verdict)
		}
	}, grouptest.WithConfig(func(c *group.Config) {
		if c.Server == wiped {
			c.Founders, c.Abstains = nil, func() bool { return true }
		}
	}))
}
