package raftgroup_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	detection "github.com/berth/berth/raftnode/internal/consensus/failover"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// directPeers passes the failover calls to the other groups without a network.
type directPeers struct {
	groups sync.Map // by name; the calls to a missing server fail
}

var errUnsupported = errors.New("unsupported call")

func (p *directPeers) Opinion(ctx context.Context, server string, term uint64) (detection.Opinion, error) {
	g, ok := p.groups.Load(server)
	if !ok {
		return detection.Opinion{}, errUnsupported
	}
	return g.(*raftgroup.Group).Failover().Opinion(ctx, term)
}

func (p *directPeers) TestLeader(_ context.Context, server string) (time.Duration, error) {
	if g, ok := p.groups.Load(server); ok {
		return g.(*raftgroup.Group).Failover().MeasureStall(), nil
	}
	return 0, nil
}

func (p *directPeers) Accepts(context.Context, string) bool { return true }

func (p *directPeers) ProbeDisk(context.Context, string) error { return errUnsupported }

func (p *directPeers) support(nodes ...*grouptest.Node) {
	for _, n := range nodes {
		p.groups.Store(n.Name, n.Group)
	}
}

func newFailoverCluster(t *testing.T) (*grouptest.Cluster, *directPeers) {
	peers := &directPeers{}
	return grouptest.NewCluster(t, 3, grouptest.WithConfig(func(c *raftgroup.Config) { c.Peers = peers })), peers
}

func TestFailover_TimersElectIfPollsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFailoverCluster(t)
		defer c.Close()
		first := c.Leader(nil)
		first.MustPropose(grouptest.Join("m1"))
		begin := time.Now()
		c.Isolate(first, true)
		c.Leader(first).MustPropose(grouptest.Place("1"))
		if took, limit := time.Since(begin), 10*c.Timing.Election; took > limit {
			t.Errorf("the election took %v, want at most %v", took, limit)
		}
	})
}

// Raft's own timer makes a follower with a bad link a candidate that cannot win its pre-vote. It must
// still start the election when the other follower loses the leader too.
func TestFailover_DuringPreVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers := newFailoverCluster(t)
		defer c.Close()
		first := c.Leader(nil)
		first.MustPropose(grouptest.Join("m1"))
		c.Agree()
		followers := c.Others(first)
		peers.support(followers...)
		c.Rules.Add(&grouptest.Rule{From: first.Name, To: followers[0].Name, Drop: true})
		c.Rules.Add(&grouptest.Rule{Kinds: []raftgroup.Message{"prevote"}, Drop: true}) // Raft's timers elect no leader
		time.Sleep(4 * c.Timing.Election)
		if first.Group.Tenure() == nil {
			t.Fatal("one follower has deposed the leader")
		}
		c.Isolate(first, true)
		if got, want := c.Leader(first).Name, followers[0].Name; got != want {
			t.Errorf("got leader %s, want %s", got, want)
		}
	})
}

// A follower that is writing reads no heartbeats, which is not the leader's silence.
func TestFailover_BusyFollowerDoesNotSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peers := newFailoverCluster(t)
		defer c.Close()
		first := c.Leader(nil)
		peers.support(c.Nodes...)
		busy, term := c.Others(first)[0], first.Group.Tenure().Term
		c.Agree()
		busy.Disk.Slow(3 * c.Timing.Election)
		first.MustPropose(grouptest.Join("m1"))
		for range 40 {
			ctx, cancel := context.WithTimeout(t.Context(), c.Timing.Election/10)
			o, err := busy.Group.Failover().Opinion(ctx, term)
			if err == nil && o.Suspects {
				t.Errorf("got opinion %+v, want no suspicion", o)
			}
			<-ctx.Done()
			cancel()
		}
	})
}

// hangingPeers is one server's view of a cluster in which the tests of the server named deaf hang.
type hangingPeers struct {
	*directPeers
	self string
	deaf *atomic.Value
}

func (p hangingPeers) TestLeader(ctx context.Context, server string) (time.Duration, error) {
	if p.deaf.Load() == p.self {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return p.directPeers.TestLeader(ctx, server)
}

// A link that drops large packets first stops the leader's commits, and may block a follower's
// connection at any later time. The two failures share one timeout.
func TestFailover_StalledLeaderStopsResponding(t *testing.T) {
	for _, timing := range []raftgroup.Timing{raftgroup.WAN, raftgroup.LAN} {
		// The test's timeout, an interval to notice each failure, and the election.
		limit := timing.Election + time.Second + 2*time.Second + timing.Election/2
		for delay := time.Duration(0); delay < limit; delay += 400 * time.Millisecond {
			var deaf atomic.Value
			peers := &directPeers{}
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				begin := time.Now()
				first := c.Leader(nil)
				peers.support(c.Nodes...)
				time.Sleep(time.Until(begin.Add(20*time.Second + time.Millisecond))) // just after a test
				first.MustPropose(grouptest.Join("m1"))
				c.Rules.Add(&grouptest.Rule{From: first.Name, Kinds: []raftgroup.Message{"append"}, Drop: true})
				var proposal sync.WaitGroup
				defer proposal.Wait()
				proposal.Go(func() { _, _ = first.Propose(grouptest.Join("m2")) })
				stalled, follower := time.Now(), c.Others(first)[0].Name
				defer time.AfterFunc(delay, func() { deaf.Store(follower) }).Stop()
				c.Leader(first)
				if took := time.Since(stalled); took > limit {
					t.Errorf("election timeout %v, calls hang after %v: a new leader after %v, want at most %v", timing.Election, delay, took, limit)
				}
			}, grouptest.WithConfig(func(c *raftgroup.Config) { c.Timing, c.Peers = timing, hangingPeers{peers, c.Server, &deaf} }))
		}
	}
}

// One stall of all disks, below the stall timeout, deposes no leader.
func TestFailover_SharedStallKeepsLeader(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Agree()
		tenure := l.Group.Tenure()
		for _, n := range c.Nodes {
			n.Disk.Stall(true)
			time.AfterFunc(4*time.Second, func() { n.Disk.Stall(false) })
		}
		_, err := l.Propose(grouptest.Place("a"))
		time.Sleep(3 * time.Second)
		if err != nil || l.Group.Tenure() != tenure {
			t.Errorf("got Propose = %v and tenure %p, want no error and tenure %p", err, l.Group.Tenure(), tenure)
		}
	})
}
