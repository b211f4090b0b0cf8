package raftnode_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestIdle_FollowerDoesNotPollItsClock(t *testing.T) {
	reads := map[string]*atomic.Int64{"s1": {}, "s2": {}, "s3": {}}
	nodetest.WithMember(t, 3, func(c *raftnode.Config) {
		c.Seams.Now = func() lease.Instant {
			reads[c.Name].Add(1)
			return raftnodetest.Now()
		}
	}, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		time.Sleep(70 * time.Second) // any read lease has expired
		n := reads[c.Others(c.Leader(nil))[0].Name]
		n.Store(0)
		time.Sleep(10 * time.Second)
		if got := n.Load(); got > 30 {
			t.Errorf("got %d readings in 10s, want at most 30", got)
		}
	})
}
