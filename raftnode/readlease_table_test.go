package raftnode_test

import (
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// TestShorterReadLease measures the table "A shorter read lease" in docs/internals/benchmarks.md, in
// virtual time.
func TestShorterReadLease(t *testing.T) {
	longtest.Skip(t)
	for _, length := range []time.Duration{raftnode.ReadLeaseDefault, 2 * time.Second, time.Second, 500 * time.Millisecond} {
		t.Run(length.String(), func(t *testing.T) {
			removal := worstPartition(t, length, removalWithoutFollower)
			stall := worstPartition(t, length, stallWithoutLeader)
			served := worstPartition(t, length, servedWithoutMajority)
			t.Logf("a removal waits %.1fs, lookups stall for %.1fs, a server without a majority serves for %.1fs",
				removal.Seconds(), stall.Seconds(), served.Seconds())

			if limit := lease.Stretch(length) + 200*time.Millisecond; removal > limit {
				t.Errorf("a removal waited %v, want at most %v", removal, limit)
			}
			if served > length {
				t.Errorf("a server without a majority served for %v, want at most its lease", served)
			}
		})
	}
}

// partitionMeasure isolates a server of a cluster in which file/a is placed, and times the effect.
type partitionMeasure func(t *testing.T, c *raftnodetest.Cluster, leader, follower *raftnodetest.Server) time.Duration

// worstPartition returns the longest result of measure in six new clusters.
func worstPartition(t *testing.T, length time.Duration, measure partitionMeasure) time.Duration {
	const rounds = 6
	configure := func(c *raftnode.Config) { c.Timing, c.ReadLease = "lan", length }
	var worst time.Duration
	for round := range time.Duration(rounds) {
		nodetest.WithMember(t, 3, configure, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
			leader := c.Leader(nil)
			follower := c.Others(leader)[0]
			api := apiv1.NewPlacementsClient(c.Dial("client", follower))
			placeFile(t, api, "a")
			awaitLeasedLookup(t, api, "a")
			// Each round starts its partition at another point between two renewals.
			time.Sleep(2*length + round*length/4/rounds)
			worst = max(worst, measure(t, c, leader, follower))
		})
	}
	return worst
}

func removalWithoutFollower(t *testing.T, c *raftnodetest.Cluster, leader, follower *raftnodetest.Server) time.Duration {
	follower.Isolate(true)
	return removeFile(t, apiv1.NewPlacementsClient(c.Dial("client", leader)), "a")
}

func stallWithoutLeader(t *testing.T, c *raftnodetest.Cluster, leader, follower *raftnodetest.Server) time.Duration {
	api := apiv1.NewPlacementsClient(c.Dial("client", follower))
	leader.Isolate(true)
	stall, _ := pollLookups(t, api)
	return stall
}

func servedWithoutMajority(t *testing.T, c *raftnodetest.Cluster, _, follower *raftnodetest.Server) time.Duration {
	api := apiv1.NewPlacementsClient(c.Dial("client", follower))
	follower.Isolate(true)
	_, last := pollLookups(t, api)
	return last
}

// pollLookups looks up file/a for 5 s. It returns the longest gap before a success, and the time of
// the last success.
func pollLookups(t *testing.T, api apiv1.PlacementsClient) (longestGap, last time.Duration) {
	for begin := time.Now(); time.Since(begin) < 5*time.Second; time.Sleep(10 * time.Millisecond) {
		if _, err := lookupFile(t.Context(), api, "a"); err == nil {
			now := time.Since(begin)
			longestGap = max(longestGap, now-last)
			last = now
		}
	}
	return longestGap, last
}
