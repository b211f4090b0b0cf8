package api_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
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
				t.Errorf("%s: got %v, want NO_LEADER about the restore", s.Name, err)
			}
			if a := nodetest.HTTP(t, c, s).Get("/readyz"); !strings.Contains(string(a.Body), "was restored") {
				t.Errorf("%s: /readyz returns %s, want it to mention the restore", s.Name, a.Body)
			}
		}
	})
}

// A partitioned follower serves reads about a second after the partition heals. It does not wait
// for TCP's retransmission on its connection to the leader, which comes later the longer the
// partition lasted.
func TestReads_ResumeSoonAfterPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	// In the worst case the follower dials just before the partition heals.
	const (
		resendSYN  = time.Second            // until TCP tries that connection again
		retryDelay = 150 * time.Millisecond // the longest backoff of a forwarded call, with jitter
		limit      = resendSYN + retryDelay
	)
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		if _, _, err := client.Place(context.Background(), nodetest.File("a")); err != nil {
			t.Fatal(err)
		}
		for _, outage := range []time.Duration{2 * time.Second, 5 * time.Second, 9 * time.Second, 20 * time.Second, 50 * time.Second} {
			leader := c.Leader(nil)
			follower := c.Others(leader)[0]
			api := apiv1.NewPlacementsClient(c.Dial("client", follower))
			lookup := func(timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				_, err := api.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "a", Level: apiv1.Level_LEADER})
				return err
			}
			if err := lookup(5 * time.Second); err != nil {
				t.Fatal(err)
			}
			// Cut only the links between servers, so that the caller's connection does not affect
			// the result.
			c.Network.Isolate(follower.Host, true, c.Servers[0].Host, c.Servers[1].Host, c.Servers[2].Host)
			end := time.Now().Add(outage)
			for time.Now().Before(end) {
				if err := lookup(min(time.Second, time.Until(end))); err == nil {
					t.Fatal("the partitioned follower served a linearizable lookup")
				}
			}
			c.Network.Isolate(follower.Host, false, c.Servers[0].Host, c.Servers[1].Host, c.Servers[2].Host)
			begin := time.Now()
			if err := lookup(time.Minute); err != nil {
				t.Fatal(err)
			}
			t.Logf("outage %v: answered after %v", outage, time.Since(begin))
			if took := time.Since(begin); took > limit {
				t.Errorf("outage %v: answered %v after healing, want at most %v", outage, took, limit)
			}
		}
	})
}

// A partitioned server detects the missing quorum and reports it before the caller's deadline, even
// though its probes time out instead of failing.
func TestReads_ReportNoQuorumBeforeDeadline(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Others(c.Leader(nil))[0]
		s.Isolate(true)
		time.Sleep(10 * time.Second)
		for _, timeout := range []time.Duration{500 * time.Millisecond, time.Second, 3 * time.Second, 10 * time.Second} {
			for _, call := range []func(context.Context) error{
				func(ctx context.Context) error {
					_, err := apiv1.NewPlacementsClient(c.Dial("client", s)).Lookup(ctx, &apiv1.LookupRequest{Kind: "cart", Key: "1"})
					return err
				},
				func(ctx context.Context) error {
					_, err := apiv1.NewMembersClient(c.Dial("client", s)).ListMembers(ctx, &apiv1.ListMembersRequest{})
					return err
				},
			} {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				if r, _, _ := apiv1.ReasonOf(call(ctx)); r != apiv1.ReasonNoQuorum {
					t.Errorf("within %v the reason is %q, want NO_QUORUM", timeout, r)
				}
				cancel()
			}
		}
	})
}
