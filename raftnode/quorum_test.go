package raftnode_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// All servers are up but cannot elect a leader. Every waiting caller gets that reason, not a
// missing quorum, however many callers there are.
func TestReads_NoLeaderIsNotNoQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var mute atomic.Bool
	change := func(c *raftnode.Config) {
		c.Seams.Intercept = func(string, string, bool) error {
			if mute.Load() {
				return errors.New("lost")
			}
			return nil
		}
	}
	nodetest.WithCluster(t, 3, change, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Others(c.Leader(nil))[0]
		mute.Store(true)
		defer mute.Store(false)
		time.Sleep(10 * time.Second)
		client := apiv1.NewPlacementsClient(c.Dial("client", s))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		reasons := map[apiv1.Reason]int{}
		var mu sync.Mutex
		var calls sync.WaitGroup
		for range 1000 {
			calls.Go(func() {
				_, err := client.Lookup(ctx, &apiv1.LookupRequest{Kind: "cart", Key: "1"})
				mu.Lock()
				defer mu.Unlock()
				reasons[nodetest.Reason(err)]++
			})
		}
		calls.Wait()
		if reasons[apiv1.ReasonNoLeader] != 1000 {
			t.Errorf("the reasons are %v, want NO_LEADER for all", reasons)
		}
	})
}

// The first server of a restored cluster waits before it leads, and admits no server until then.
// The servers with empty disks must report what they are waiting for. They must not report a
// missing quorum or suggest a restore.
func TestReads_ReportRestoreWait(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Restore(c.Save())
		time.Sleep(2 * time.Second)
		for _, s := range c.Servers[1:] {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := apiv1.NewPlacementsClient(c.Dial("client", s)).Lookup(ctx, &apiv1.LookupRequest{Kind: "cart", Key: "1"})
			cancel()
			if nodetest.Reason(err) != apiv1.ReasonNoLeader || !strings.Contains(err.Error(), "was restored") {
				t.Errorf("%s: %v", s.Name, err)
			}
			if a := nodetest.HTTP(t, c, s).Get("/readyz"); !strings.Contains(string(a.Body), "was restored") {
				t.Errorf("%s: readyz says %s", s.Name, a.Body)
			}
		}
	})
}
