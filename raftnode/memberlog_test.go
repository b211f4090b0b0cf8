package raftnode_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// memberLines collects the servers' log lines about members.
type memberLines struct {
	mu    sync.Mutex
	lines map[string][]string // by server
	stall chan struct{}       // if not nil, each line waits for it
}

func (m *memberLines) configure(c *raftnode.Config) {
	c.Logger = hclog.New(&hclog.LoggerOptions{Name: c.Name, Output: m, JSONFormat: true, Mutex: hclog.NoopLocker{},
		Exclude: func(_ hclog.Level, message string, _ ...any) bool { return !strings.HasPrefix(message, "member ") }})
}

func (m *memberLines) Write(p []byte) (int, error) {
	var record map[string]any
	if err := json.NewDecoder(bytes.NewReader(p)).Decode(&record); err != nil || len(record) == 0 {
		return len(p), nil
	}
	if m.stall != nil {
		<-m.stall
	}
	line := fmt.Sprint(record["@message"])
	for _, key := range []string{"member", "placements_lost", "reason", "events"} {
		if v, ok := record[key]; ok {
			line += fmt.Sprint(" ", v)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	server := fmt.Sprint(record["@module"])
	m.lines[server] = append(m.lines[server], line)
	return len(p), nil
}

// take returns the lines of a server since the last call.
func (m *memberLines) take(server string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer delete(m.lines, server)
	return m.lines[server]
}

// memberCounts returns the events joined, left, expired and blocked, and the placements lost by
// leaves and by expiries.
func memberCounts(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) (counts []float64) {
	t.Helper()
	values, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, s))
	for _, series := range []string{
		`events_total{event="joined"}`, `events_total{event="left"}`, `events_total{event="expired"}`, `events_total{event="blocked"}`,
		`placements_lost_total{event="left"}`, `placements_lost_total{event="expired"}`,
	} {
		v, ok := values["berth_member_"+series]
		if !ok {
			t.Errorf("%s has no metric berth_member_%s", s.Name, series)
		}
		counts = append(counts, v)
	}
	return counts
}

func joinCommand(name string) fsm.Body {
	return &fsm.Join{Member: placement.Member{ID: placement.MemberID(name), Address: "a:1", Kinds: []string{name}}}
}

func TestMemberLog(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	log := &memberLines{lines: map[string][]string{}}
	nodetest.WithCluster(t, 3, log.configure, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420", "s2:7420", "s3:7420"}, Dial: c.Network.Host("m").Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		join := func(name placement.MemberID, owns int) *lookupclient.Member {
			m, err := client.Join(t.Context(), lookupclient.MemberConfig{Name: name, Address: "a:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{"file": {}}})
			if err != nil {
				t.Fatal(err)
			}
			nodetest.PlaceAll(t, client, nodetest.Files(0, owns))
			return m
		}
		// want checks the new lines and the counters of every server.
		want := func(step string, counts []float64, lines ...string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			for _, s := range c.Others() {
				if got, gotCounts := log.take(s.Name), memberCounts(t, c, s); !slices.Equal(got, lines) || !slices.Equal(gotCounts, counts) {
					t.Errorf("%s, %s: %q and %v, want %q and %v", step, s.Name, got, gotCounts, lines, counts)
				}
			}
		}

		m := join("a", 3)
		want("join", []float64{1, 0, 0, 0, 0, 0}, "member joined a")
		c.Network.Isolate("m", true, "s1", "s2", "s3")
		want("expiry", []float64{1, 0, 1, 0, 0, 3}, "member expired a 3")
		m.Close()
		c.Network.Isolate("m", false, "s1", "s2", "s3")
		time.Sleep(10 * time.Second)

		m = join("b", 2)
		_, owner := c.Leader(nil).Node.Group().View().Lookup(nodetest.File("0"))
		c.Network.Isolate("m", true, "s1", "s2", "s3") // or the member may join again before Close
		proposeAll(t, c, 1, func(int) fsm.Body { return &fsm.Leave{Incarnation: owner.Incarnation} })
		m.Close()
		c.Network.Isolate("m", false, "s1", "s2", "s3")
		want("leave", []float64{2, 1, 1, 0, 2, 3}, "member joined b", "member left b 2")

		m = join("c", 4)
		proposeAll(t, c, 2, func(i int) fsm.Body { // blocking an identity is not a member event
			return &fsm.Block{Subject: []snapshot.Subject{{Member: "c"}, {Identity: nodetest.File("x")}}[i], Reason: "a\u202eb"}
		})
		want("block", []float64{3, 2, 1, 1, 2, 3}, "member joined c", "member blocked c 4 a\ufffdb", "member left c 0")
		m.Close()

		for _, s := range c.Servers {
			s.Kill()
		}
		for _, s := range c.Servers {
			s.Start()
		}
		c.Add("s4").Start()
		nodetest.AwaitConvergence(t, c, 4)
		want("restart, and a new server", []float64{0, 0, 0, 0, 0, 0})
		proposeAll(t, c, 1, func(int) fsm.Body { return joinCommand("d") })
		want("after the restart", []float64{1, 0, 1, 0, 0, 0}, "member joined d", "member expired d 0")
	})
}

// A server does not report what happened while it was down, however many requests that takes.
func TestMemberLog_CatchUp(t *testing.T) {
	log := &memberLines{lines: map[string][]string{}}
	nodetest.WithCluster(t, 3, log.configure, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		follower := c.Others(c.Leader(nil))[0]
		follower.Stop()
		for i := range 300 {
			proposeAll(t, c, 1, func(int) fsm.Body { return joinCommand(fmt.Sprint("m", i)) })
		}
		time.Sleep(10 * time.Second)
		follower.Start()
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(time.Second) // the leader's next request shows that nothing is missing
		proposeAll(t, c, 1, func(int) fsm.Body { return joinCommand("new") })
		time.Sleep(time.Second)
		if got := log.take(follower.Name); !slices.Equal(got, []string{"member joined new"}) {
			t.Errorf("%d lines: got %.10q, want only the new member's", len(got), got)
		}
	})
}

// A blocked log delays no write, and loses no count.
func TestMemberLog_SlowLog(t *testing.T) {
	log := &memberLines{lines: map[string][]string{}}
	configure := func(c *raftnode.Config) { log.stall = make(chan struct{}); log.configure(c) }
	nodetest.WithCluster(t, 1, configure, func(t *testing.T, c *raftnodetest.Cluster) {
		const blocks = 5000
		proposeAll(t, c, blocks, func(i int) fsm.Body {
			return &fsm.Block{Subject: snapshot.Subject{Member: placement.MemberID(fmt.Sprint("m", i))}}
		})
		if got := memberCounts(t, c, c.Servers[0])[3]; got != blocks {
			t.Errorf("%v blocks were counted, want %d", got, blocks)
		}
		close(log.stall)
		c.Servers[0].Stop()
		lines := log.take("s1")
		if last := lines[len(lines)-1]; !strings.HasSuffix(last, fmt.Sprint("too slow ", blocks-len(lines)+1)) {
			t.Errorf("the last of %d lines: got %s, want the number of dropped lines", len(lines), last)
		}
	})
}
