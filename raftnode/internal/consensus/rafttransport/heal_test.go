package rafttransport_test

import (
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// A partitioned server, including a previous leader, catches up within a second of healing, however
// long the outage was.
func TestHeal_Partition(t *testing.T) {
	rounds := map[time.Duration]int{time.Second: 8, 5 * time.Second: 8, 30 * time.Second: 6, 240 * time.Second: 3, 15 * time.Minute: 1}
	if !longtest.Full() {
		rounds = map[time.Duration]int{time.Second: 3, 5 * time.Second: 3, 30 * time.Second: 2} // longer outages exercise nothing new
	}
	for outage, rounds := range rounds {
		for _, leader := range []bool{false, true} {
			var took []time.Duration
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				for range rounds {
					l := c.Leader(nil)
					victim := l
					if !leader {
						victim = c.Others(l)[0]
					}
					c.Isolate(victim, true)
					time.Sleep(outage / 2)
					c.Leader(victim).MustPropose(grouptest.Join("m"))
					time.Sleep(outage / 2)
					c.Isolate(victim, false)
					begin := time.Now()
					c.Agree()
					took = append(took, time.Since(begin))
				}
			})
			if limit := grouptest.Percentile(took, 100); limit > time.Second {
				t.Errorf("outage %v, leader %t: caught up after %v, want under 1s", outage, leader, limit)
			}
		}
	}
}

// The same holds after a one-way partition, after the log was compacted, and after a restart.
func TestHeal_OtherOutages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	oneWay := func(from, to func(c *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node) func(*grouptest.Cluster, *grouptest.Node, bool) {
		return func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) {
			for _, a := range from(c, victim) {
				for _, b := range to(c, victim) {
					c.Net.Cut(grouptest.HostOf(c.Address[a.Name]), grouptest.HostOf(c.Address[b.Name]), cut)
				}
			}
		}
	}
	itself := func(_ *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node { return []*grouptest.Node{victim} }
	others := func(c *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node { return c.Others(victim) }
	for name, tt := range map[string]struct {
		cut    func(c *grouptest.Cluster, victim *grouptest.Node, cut bool)
		writes int
	}{
		"hears nothing":   {oneWay(others, itself), 1},
		"is not heard":    {oneWay(itself, others), 1},
		"needs much":      {func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) { c.Isolate(victim, cut) }, 90},
		"needs the state": {func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) { c.Isolate(victim, cut) }, 300},
		"does not run": {func(_ *grouptest.Cluster, victim *grouptest.Node, cut bool) {
			if cut {
				victim.Kill()
			} else {
				victim.Start()
			}
		}, 1},
	} {
		var took []time.Duration
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			for round := range longtest.Rounds(8, 4) {
				victim := c.Others(c.Leader(nil))[0]
				tt.cut(c, victim, true)
				time.Sleep(time.Duration(700+round*1370) * time.Millisecond)
				for range tt.writes {
					c.Leader(victim).MustPropose(grouptest.Join("m"))
				}
				time.Sleep(2500 * time.Millisecond)
				tt.cut(c, victim, false)
				begin := time.Now()
				c.Agree()
				took = append(took, time.Since(begin))
			}
		}, grouptest.WithConfig(func(c *raftgroup.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
		p50, limit := grouptest.Percentile(took, 50), grouptest.Percentile(took, 100)
		t.Logf("%s: caught up after %v, at most %v", name, p50, limit)
		if limit > time.Second {
			t.Errorf("%s: caught up after %v, want under 1s", name, limit)
		}
	}
}

// Without the transport's gate, Raft backs off for up to ten seconds. This shows that the tests
// above can fail.
func TestHeal_SlowWithoutGate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var limit time.Duration
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		for range 6 {
			l := c.Leader(nil)
			victim := c.Others(l)[0]
			// Heartbeats pass, so the gate stays open, while appends fail and Raft backs off.
			r := c.Rules.Add(&grouptest.Rule{To: victim.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Drop: true})
			time.Sleep(65 * time.Second)
			l.MustPropose(grouptest.Join("m"))
			c.Rules.Remove(r)
			begin := time.Now()
			c.Agree()
			limit = max(limit, time.Since(begin))
		}
	})
	if limit < 2*time.Second {
		t.Errorf("the slowest recovery took %v, want at least 2s of Raft's backoff", limit)
	}
}

// bottleneck limits the bandwidth to one server from all others, across all connections. Excess
// data is queued.
type bottleneck struct {
	mu   sync.Mutex
	to   string
	rate int
	free time.Time // when the link is free again

	carried int // bytes carried since it was narrowed
}

func (b *bottleneck) narrow(to string, rate int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.to, b.rate, b.carried = to, rate, 0
}

// late returns the delay of a write, for raftnodetest.Network.
func (b *bottleneck) late(_, to string, bytes int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if to != b.to {
		return 0
	}
	now := time.Now()
	if b.free.Before(now) {
		b.free = now
	}
	b.carried += bytes
	b.free = b.free.Add(time.Duration(bytes) * time.Second / time.Duration(b.rate))
	return b.free.Sub(now)
}

// A follower catches up even if its backlog exceeds what its link carries within an RPC or
// heartbeat timeout.
func TestHeal_SlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	least := 0 // bytes sent over a fast link
	for _, rate := range []int{4 << 20, 320 << 10, 64 << 10} {
		var b bottleneck
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			victim := c.Others(c.Leader(nil))[0]
			c.Isolate(victim, true)
			c.Leader(victim).Fill(40_000)
			b.narrow(grouptest.HostOf(c.Address[victim.Name]), rate)
			begin := time.Now()
			c.Isolate(victim, false)
			c.Agree()
			took := time.Since(begin)
			b.mu.Lock()
			defer b.mu.Unlock()
			t.Logf("%d KiB/s: caught up after %v, %d KiB", rate>>10, took, b.carried>>10)
			if least == 0 {
				least = b.carried
			}
			if b.carried > 2*least {
				t.Errorf("%d KiB/s: %d KiB were sent, want at most twice the %d of a fast link", rate>>10, b.carried>>10, least>>10)
			}
		}, func(c *grouptest.Cluster) { c.Net.Late = b.late })
	}
}
