package raftnode_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestMetrics_KindPlacements(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		defer nodetest.PlaceKinds(t, c, c.Network.Host("m1").Dial, 105)()
		values, _ := nodetest.Scrape(t, w)
		series, sum := 0, 0.0
		for name, v := range values {
			if strings.HasPrefix(name, "berth_kind_placements{") {
				series, sum = series+1, sum+v
			}
		}
		largest, rest := values[`berth_kind_placements{kind="k104"}`], values[`berth_kind_placements{kind="(other)"}`]
		if series != 101 || sum != 107 || largest != 3 || rest != 5 {
			t.Errorf("%d series with %v placements; the largest kind has %v, and the rest %v, want 101, 107, 3 and 5", series, sum, largest, rest)
		}
	})
}

func TestMetrics_OldestPending(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		client, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"file": {
			Activate: func(context.Context, *lookupclient.Activation) error { time.Sleep(3 * time.Second); return nil },
		}})
		defer stop()
		place := func(key string) { go func() { _, _, _ = client.Place(t.Context(), nodetest.File(key)) }() }
		expect := func(after time.Duration, want float64) {
			t.Helper()
			time.Sleep(after)
			values, _ := nodetest.Scrape(t, w)
			if got, ok := values["berth_oldest_pending_seconds"]; !ok || got < want-0.3 || got > want+0.3 {
				t.Errorf("the age is %v (%t), want %v", got, ok, want)
			}
		}
		expect(0, 0)
		place("first")
		expect(2*time.Second, 2)
		place("second")
		expect(500*time.Millisecond, 2.5)
		expect(time.Second, 1.5) // the first has settled
		expect(2*time.Second, 0)
	})
}

func TestMetrics_AfterAPlacement(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		w := nodetest.HTTP(t, c, l)
		for _, key := range []string{"a", "b/secret"} {
			w.Do("POST", "/v1/placements/file/"+key+":place", "").OK()
		}
		w.Get("/v1/placements/file/nobody").WantError(404, apiv1.ReasonNotPlaced)
		before, types := nodetest.Scrape(t, w)
		for name, want := range map[string]float64{
			fmt.Sprintf(`berth_build_info{cluster=%q,server=%q,version="devel"}`, l.Node.Cluster(), l.Name): 1,
			"berth_leads":                       1,
			`berth_placements{phase="settled"}`: 2,
			`berth_placements{phase="pending"}`: 0,
			`berth_members{state="live"}`:       1,
			`berth_raft_servers{voter="true"}`:  3,
			`berth_raft_servers{voter="false"}`: 0,
			"berth_proposals_waiting":           0,
			"berth_sessions":                    0,
			"berth_locks":                       0,
			"berth_lock_claims":                 0,
			"berth_raft_port_garbage_total":     0,
			`berth_call_duration_seconds_count{method="/berth.v1.Placements/Place",reason="OK"}`:            2,
			`berth_call_duration_seconds_count{method="/berth.v1.Placements/Lookup",reason="NOT_PLACED"}`:   1,
			`berth_call_duration_seconds_bucket{method="/berth.v1.Placements/Place",reason="OK",le="+Inf"}`: 2,
		} {
			if got, ok := before[name]; !ok || got != want {
				t.Errorf("%s is %v (%t), want %v", name, got, ok, want)
			}
		}
		// Two placements take at least two commands, in addition to those of the servers and the member.
		for name, least := range map[string]float64{
			"berth_raft_term": 1, "berth_published_index": 5, "berth_barrier_index": 1, "berth_commands_applied_total": 6,
			`berth_batches_proposed_total{kind="commands"}`: 4, `berth_batches_proposed_total{kind="pulse"}`: 1,
			`berth_disk_write_duration_seconds_count{what="append to log"}`: 5, "go_goroutines": 1, "process_resident_memory_bytes": 1,
		} {
			if before[name] < least {
				t.Errorf("%s is %v, want at least %v", name, before[name], least)
			}
		}
		if before["berth_barrier_index"] > before["berth_published_index"] {
			t.Errorf("got barrier %v, want at most the published index %v", before["berth_barrier_index"], before["berth_published_index"])
		}
		for name, kind := range types {
			if strings.HasSuffix(name, "_total") != (kind == "counter") && strings.HasPrefix(name, "berth_") {
				t.Errorf("%s is a %s, want the suffix _total on counters only", name, kind)
			}
		}
		for name := range before {
			if strings.Contains(name, "secret") {
				t.Errorf("%s has an identity in it", name)
			}
		}

		if _, _, err := client.Place(context.Background(), nodetest.File("c")); err != nil {
			t.Fatal(err)
		}
		after, _ := nodetest.Scrape(t, w)
		for name, was := range before {
			if base, _, _ := strings.Cut(name, "{"); types[base] == "counter" && after[name] < was {
				t.Errorf("the counter %s went from %v to %v", name, was, after[name])
			}
		}
		if after[`berth_placements{phase="settled"}`] != 3 || after["berth_published_index"] <= before["berth_published_index"] {
			t.Errorf("after another placement: got %v settled at %v, want 3 at a higher index", after[`berth_placements{phase="settled"}`], after["berth_published_index"])
		}

		// A follower has the same state, and reports that it is not the leader.
		time.Sleep(time.Second)
		follower, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, c.Others(l)[0]))
		if follower["berth_leads"] != 0 || follower[`berth_placements{phase="settled"}`] != 3 || follower["berth_raft_term"] != after["berth_raft_term"] {
			t.Errorf("follower: got berth_leads %v and %v placements in term %v, want 0 and 3 in the leader's term", follower["berth_leads"], follower[`berth_placements{phase="settled"}`], follower["berth_raft_term"])
		}
	})
}

// An alert on missing members needs a sample even if there are no members.
func TestMetrics_ZeroMembers(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		values, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, c.Leader(nil)))
		for _, state := range []string{"live", "draining", "blocked"} {
			if n, ok := values[`berth_members{state="`+state+`"}`]; !ok || n != 0 {
				t.Errorf("%s members: got %v (present: %t), want 0", state, n, ok)
			}
		}
	})
}
