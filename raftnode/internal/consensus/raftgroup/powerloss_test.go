package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// volatileDisk has syncs of random length, and loses a write that is in progress at a power loss.
type volatileDisk struct {
	*raftnodetest.Disk
	random *rand.Rand // the log has one write in flight
	off    atomic.Bool
}

func (d *volatileDisk) StoreLogs(list []*raft.Log) error {
	time.Sleep(upTo(d.random, 60*time.Millisecond))
	if d.off.Load() {
		return errors.New("power loss")
	}
	return d.Disk.StoreLogs(list)
}

func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}

// powerLossTest is a cluster whose servers lose power under load.
type powerLossTest struct {
	*grouptest.Cluster
	t      *testing.T
	random *rand.Rand
	disks  map[string]*volatileDisk

	groups       sync.Map // the latest group of each server, for the goroutines of the load
	keys         atomic.Int64
	acknowledged sync.Map // the keys whose placement has succeeded
}

// No server applies an entry before a majority has synced it, and no acknowledged write is lost.
func TestPowerLoss_KeepsAcknowledgedWrites(t *testing.T) {
	for _, size := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			p := &powerLossTest{random: rand.New(rand.NewPCG(testseed.Get(t), uint64(size))), disks: map[string]*volatileDisk{}}
			grouptest.Run(t, size, func(t *testing.T, c *grouptest.Cluster) {
				p.t = t
				p.run()
			}, p.useVolatileDisks)
		})
	}
}

func (p *powerLossTest) useVolatileDisks(cluster *grouptest.Cluster) {
	p.Cluster = cluster
	grouptest.WithConfig(func(c *raftgroup.Config) {
		disk := &volatileDisk{Disk: cluster.Nodes[c.Server[1]-'1'].Disk, random: rand.New(rand.NewPCG(p.random.Uint64(), 0))}
		p.disks[c.Server] = disk
		c.Stores.Log = storage.NewLog(disk, func() error { return nil }, "memory", storage.NewGuard(time.Minute, func(error) {}))
	})(cluster)
}

func (p *powerLossTest) run() {
	p.Leader(nil).MustPropose(grouptest.Join("m1"))
	for _, n := range p.Nodes {
		p.groups.Store(n.Name, n.Group)
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	var load sync.WaitGroup
	for range 3 {
		load.Go(func() { p.repeatOnAll(ctx, p.write) })
	}
	load.Go(func() { p.repeatOnAll(ctx, p.checkCopies) })
	for range longtest.Rounds(40, 8) {
		p.losePower()
	}
	cancel()
	load.Wait()
	time.Sleep(5 * time.Second)

	v, count := p.Agree(), 0
	for key := range p.acknowledged.Range {
		if e, _ := v.Lookup(placement.Identity{Kind: "cart", Key: key.(string)}); e.Phase == placement.Absent {
			p.t.Errorf("the acknowledged placement of %v is lost", key)
		}
		count++
	}
	if count == 0 {
		p.t.Error("setup: no write was acknowledged")
	}
}

func (p *powerLossTest) repeatOnAll(ctx context.Context, step func(context.Context, *raftgroup.Group)) {
	for ; ctx.Err() == nil; time.Sleep(3 * time.Millisecond) {
		for _, g := range p.groups.Range {
			step(ctx, g.(*raftgroup.Group))
		}
	}
}

// write places a new key if g leads.
func (p *powerLossTest) write(ctx context.Context, g *raftgroup.Group) {
	if g.Tenure() == nil {
		return
	}
	key := fmt.Sprint(p.keys.Add(1))
	_, _ = g.CheckLeadership(ctx, 0)
	if _, err := g.Propose(ctx, grouptest.Encode(p.t, grouptest.Place(key))); err == nil {
		p.acknowledged.Store(key, nil)
	}
}

// checkCopies checks that a majority has synced the last entry that g has applied.
func (p *powerLossTest) checkCopies(_ context.Context, g *raftgroup.Group) {
	v, copies := g.View(), 0
	if v.Index == 0 || p.t.Failed() {
		return
	}
	for _, n := range p.Nodes {
		var e raft.Log
		if n.Disk.GetLog(v.Index, &e) == nil && e.Term == v.Term {
			copies++
		}
	}
	if copies <= len(p.Nodes)/2 {
		p.t.Errorf("entry %d is applied with %d synced copies, want a majority", v.Index, copies)
	}
}

// losePower turns off the leader and some followers, at times during a transfer, and restarts them.
func (p *powerLossTest) losePower() {
	time.Sleep(upTo(p.random, 300*time.Millisecond))
	l := p.Leader(nil)
	if others := p.Others(l); len(others) > 0 && p.random.IntN(3) == 0 {
		_ = l.TimeoutNow(others[p.random.IntN(len(others))].Name)
		time.Sleep(upTo(p.random, 100*time.Millisecond))
	}
	var victims []*grouptest.Node
	var revivals []func()
	for _, n := range p.Nodes {
		if n == l || p.random.IntN(3) == 0 {
			p.disks[n.Name].off.Store(true)
			victims = append(victims, n)
			revivals = append(revivals, p.Net.Kill(n.Name))
		}
	}
	for i, n := range victims {
		n.Close()
		revivals[i]()
	}
	for _, n := range victims {
		time.Sleep(upTo(p.random, 700*time.Millisecond))
		n.Start()
		p.groups.Store(n.Name, n.Group)
	}
	p.Leader(nil)
}
