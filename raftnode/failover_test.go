package raftnode_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// failoverCluster is a cluster in virtual time with one member, one client and adjustable disks.
type failoverCluster struct {
	*raftnodetest.Cluster
	t      *testing.T
	first  *raftnodetest.Server // the first leader
	term   uint64               // its term
	client *lookupclient.Client
	member *lookupclient.Member
	disks  map[string]*atomic.Int64 // the duration of each write, by server
	keys   atomic.Int64

	silenced *raftnodetest.Server // may still consider itself the leader

	logMu sync.Mutex
	log   bytes.Buffer
}

func withFailoverCluster(t *testing.T, servers int, test func(c *failoverCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &failoverCluster{t: t, disks: map[string]*atomic.Int64{}}
		c.Cluster = raftnodetest.NewCluster(t, servers, func(config *raftnode.Config) {
			disk := new(atomic.Int64)
			disk.Store(int64(time.Millisecond))
			c.disks[config.Name] = disk
			config.Logger = hclog.New(&hclog.LoggerOptions{Name: config.Name, Level: hclog.Warn, Output: &c.log, Mutex: &c.logMu})
			config.Seams.Write = func(what string) error {
				if what == "write vote" { // it takes two syncs
					time.Sleep(time.Duration(disk.Load()))
				}
				time.Sleep(time.Duration(disk.Load()))
				return nil
			}
		})
		defer c.Close()
		c.first = c.Leader(nil)
		host := c.open("member")
		defer host.Close()
		c.client = c.open("client")
		defer c.client.Close()
		var err error
		c.member, err = host.Join(t.Context(), lookupclient.MemberConfig{
			Name: "m1", Address: "member:1", Kinds: map[string]lookupclient.Kind{"cart": {}},
			Now: nodetest.MemberNow,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.member.Close()
		for range 10 { // the client finds the leader
			c.place()
			time.Sleep(100 * time.Millisecond)
		}
		c.term = c.status().Term
		test(c)
		if lost := c.member.State().Lost; lost != 0 {
			t.Errorf("the member lost %d leases, want 0", lost)
		}
		c.slow(0, c.Servers...)
		c.Network.Isolate(c.first.Host, false, "member", "client")
		if t.Failed() {
			t.Log(c.logged())
		}
	})
}

func (c *failoverCluster) open(host string) *lookupclient.Client {
	config := lookupclient.Config{Dial: c.Network.Host(host).Dial}
	for _, s := range c.Servers {
		config.Servers = append(config.Servers, s.Host+":7420")
	}
	client, err := lookupclient.Open(config)
	if err != nil {
		c.t.Fatal(err)
	}
	return client
}

// place places a new identity, and returns how long that took.
func (c *failoverCluster) place() time.Duration {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	if _, _, err := c.client.Place(ctx, placement.Identity{Kind: "cart", Key: fmt.Sprint(c.keys.Add(1))}); err != nil {
		c.t.Errorf("Place: %v", err)
	}
	return time.Since(begin)
}

// placeFor places identities one after the other for d.
func (c *failoverCluster) placeFor(d time.Duration) {
	for begin := time.Now(); time.Since(begin) < d; time.Sleep(100 * time.Millisecond) {
		c.place()
	}
}

func (c *failoverCluster) status() *apiv1.StatusResponse {
	c.t.Helper()
	resp, err := apiv1.NewClusterClient(c.Dial("operator", c.Leader(c.silenced))).Status(c.t.Context(), &apiv1.StatusRequest{})
	if err != nil {
		c.t.Fatalf("Status: %v", err)
	}
	return resp
}

func (c *failoverCluster) wantElections(n uint64) {
	c.t.Helper()
	if got := c.status().Term - c.term; got != n {
		c.t.Errorf("got %d elections, want %d", got, n)
	}
}

func (c *failoverCluster) slow(write time.Duration, servers ...*raftnodetest.Server) {
	for _, s := range servers {
		c.disks[s.Name].Store(int64(write))
	}
}

func (c *failoverCluster) logged() string {
	c.logMu.Lock()
	defer c.logMu.Unlock()
	return c.log.String()
}

// silenceLeader partitions the first leader from all hosts.
func (c *failoverCluster) silenceLeader() {
	c.silenced = c.first
	c.first.Isolate(true)
	c.Network.Isolate(c.first.Host, true, "member", "client")
}

func TestFailover_KilledLeader(t *testing.T) {
	for _, servers := range []int{3, 5} {
		withFailoverCluster(t, servers, func(c *failoverCluster) {
			var killing sync.WaitGroup
			killing.Go(c.first.Kill)
			synctest.Wait()
			if took, limit := c.place(), 200*time.Millisecond; took > limit {
				t.Errorf("%d servers: Place took %v, want at most %v", servers, took, limit)
			}
			killing.Wait()
			c.wantElections(1)
		})
	}
}

func TestFailover_SlowDisks(t *testing.T) {
	for _, servers := range []int{3, 5} {
		withFailoverCluster(t, servers, func(c *failoverCluster) {
			c.slow(300*time.Millisecond, c.Servers...)
			c.placeFor(4 * time.Second)
			c.silenced = c.first
			revive := c.Network.Kill(c.first.Host)
			defer revive()
			if took, limit := c.place(), 5*time.Second; took > limit {
				t.Errorf("%d servers: Place took %v, want at most %v", servers, took, limit)
			}
			c.placeFor(5 * time.Second)
			c.wantElections(1)
		})
	}
}

// Writes outlast the election timeout, and other requests arrive between the heartbeats.
func TestFailover_EquallySlowDisksKeepLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, write := range []time.Duration{600 * time.Millisecond, 800 * time.Millisecond, 1100 * time.Millisecond} {
		t.Run(write.String(), func(t *testing.T) {
			withFailoverCluster(t, 3, func(c *failoverCluster) {
				nodetest.DelayLinks(c.Cluster, time.Millisecond)
				c.slow(write, c.Servers...)
				c.placeFor(time.Duration(longtest.Rounds(120, 60)) * time.Second)
				c.slow(time.Millisecond, c.Servers...)
				c.wantElections(0)
			})
		})
	}
}

// The call is already waiting at the old leader, and the member's stream is idle.
func TestFailover_SilentLeader(t *testing.T) {
	for _, servers := range []int{3, 5} {
		withFailoverCluster(t, servers, func(c *failoverCluster) {
			// The successor becomes ready on the same commit that makes a follower report it. Without
			// latency, the member could arrive first, and would then retry only after 300 ms.
			for _, s := range c.Servers {
				c.Network.Delay("member", s.Host, time.Millisecond)
			}
			c.place()
			c.silenceLeader()
			if took, limit := c.place(), 800*time.Millisecond; took > limit {
				t.Errorf("%d servers: Place took %v, want at most %v", servers, took, limit)
			}
			c.wantElections(1)
		})
	}
}

// Whichever follower lags, the other one must be the candidate: it would deny its vote.
func TestFailover_BestLogWins(t *testing.T) {
	for lagging := range 2 {
		withFailoverCluster(t, 3, func(c *failoverCluster) {
			followers := c.Others(c.first)
			c.Network.Cut(c.first.Host, followers[lagging].Host, true)
			c.placeFor(time.Second)
			c.silenceLeader()
			if got, want := c.Leader(c.first).Name, followers[1-lagging].Name; got != want {
				t.Errorf("got leader %s, want %s", got, want)
			}
			c.place()
			c.wantElections(1)
		})
	}
}

func TestFailover_BadLinkCausesNoElection(t *testing.T) {
	for name, fault := range map[string]func(c *failoverCluster, follower string){
		"to the follower":            func(c *failoverCluster, follower string) { c.Network.Cut(c.first.Host, follower, true) },
		"from the follower":          func(c *failoverCluster, follower string) { c.Network.Cut(follower, c.first.Host, true) },
		"leader's connections reset": func(c *failoverCluster, _ string) { c.Network.Break(c.first.Host) },
	} {
		t.Run(name, func(t *testing.T) {
			for follower := range 2 { // one of them wins ties
				withFailoverCluster(t, 3, func(c *failoverCluster) {
					fault(c, c.Others(c.first)[follower].Host)
					time.Sleep(5 * time.Second)
					c.wantElections(0)
				})
			}
		})
	}
}

func TestHandover_SlowLeader(t *testing.T) {
	for _, write := range []time.Duration{400 * time.Millisecond, 1500 * time.Millisecond} {
		withFailoverCluster(t, 3, func(c *failoverCluster) {
			c.slow(write, c.first)
			c.placeFor(3 * time.Second)
			if c.first.Node.IsLeader() {
				t.Errorf("writes of %v: the slow server still leads after 3 s", write)
			}
			c.placeFor(7 * time.Second)
			c.wantElections(1)
			if want := c.first.Name + ".raft: handed over leadership"; !strings.Contains(c.logged(), want) {
				t.Errorf("the log lacks %q", want)
			}
			want := fmt.Sprintf("%s handed leadership to %s because its disk is slow: a log write takes %v", c.first.Name, c.Leader(nil).Name, write)
			if got := c.status().Problems; !slices.Contains(got, want) { // its reads may be too slow as well
				t.Errorf("got problems %q, want %q", got, want)
			}
			c.slow(time.Millisecond, c.first)
			c.placeFor(4 * time.Second)
			if got := c.status().Problems; len(got) != 0 {
				t.Errorf("got problems %q after the disk recovered, want none", got)
			}
		})
	}
}

func TestHandover_NoMajorityIsFaster(t *testing.T) {
	for name, slowFollowers := range map[string]int{"all disks are slow": 2, "one follower is fast": 1} {
		t.Run(name, func(t *testing.T) {
			withFailoverCluster(t, 3, func(c *failoverCluster) {
				c.slow(200*time.Millisecond, append(c.Others(c.first)[:slowFollowers], c.first)...)
				c.placeFor(10 * time.Second)
				c.wantElections(0)
				if want := "staying leader"; !strings.Contains(c.logged(), want) {
					t.Errorf("the log lacks %q", want)
				}
			})
		})
	}
}

// The successor is only a guess until Raft has seen the election. It must not outlast the successor.
func TestHandover_SuccessorIsLost(t *testing.T) {
	withFailoverCluster(t, 3, func(c *failoverCluster) {
		c.slow(400*time.Millisecond, c.first)
		c.placeFor(5 * time.Second)
		c.slow(time.Millisecond, c.first)
		c.placeFor(2 * time.Second)
		c.wantElections(1)
		c.first.Isolate(true)
		time.Sleep(2 * time.Second)
		if got, _ := c.first.Node.Group().Leader(); got != "" {
			c.t.Errorf("the partitioned server reports the leader %s, want none", got)
		}
		c.first.Isolate(false)
	})
}

// Soon after the leader is killed, a client of another server gets a write acknowledged.
func TestFailover_LANLatency(t *testing.T) {
	var took []time.Duration
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		for range longtest.Rounds(60, 15) {
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			client := apiv1.NewPlacementsClient(c.Dial("client", c.Others(l)[0]))
			time.Sleep(777 * time.Millisecond)
			begin := time.Now()
			killed := make(chan struct{})
			go func() {
				l.Kill()
				close(killed)
			}()
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			// There are no members, so the state machine rejects the placement. Its entry is
			// committed like any other.
			_, err := client.Place(ctx, &apiv1.PlaceRequest{Kind: "cart", Key: "1"})
			cancel()
			if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonNoEligibleMember {
				t.Fatalf("place: got %v, want NO_ELIGIBLE_MEMBER", err)
			}
			took = append(took, time.Since(begin))
			<-killed
			l.Start()
		}
	})
	slices.Sort(took)
	p50, p90, most := took[(len(took)-1)/2], took[(len(took)-1)*9/10], took[len(took)-1]
	t.Logf("failover p50 %v, p90 %v, max %v", p50, p90, most)
	judged := p90
	if !longtest.Full() {
		judged = p50 // fifteen samples are too few for p90
	}
	if judged > 1500*time.Millisecond {
		t.Errorf("failover took %v, want under 1.5s", judged)
	}
}
