package servecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	demoCallers = 4 // for lookups, and as many for placements
	demoBefore  = time.Second
	demoAfter   = time.Second
)

// kill kills the leader under load, restarts it and waits until it has rejoined.
func (d *demoCmd) kill(ctx context.Context) error {
	before, err := localcluster.Status(ctx, d.client)
	if err != nil {
		return err
	}
	leader := d.cluster.Server(before.Leader)
	if leader == nil {
		return fmt.Errorf("leader %q is not one of the demo's servers", before.Leader)
	}
	d.result.Killed = leader.Name
	load := d.startLoad(ctx)
	err = errors.Join(d.killUnderLoad(ctx, leader), load.stop())
	if err != nil {
		return err
	}
	maps.Copy(d.placed, load.acknowledged)
	d.result.LongestLookup, d.result.LongestPlacement = load.lookups.longest.Seconds(), load.placements.longest.Seconds()
	d.result.PlacedDuringTheKill = len(load.acknowledged)
	d.Logf("   longest gap between two responses to one caller: lookups %v (of %d), placements %v (of %d)",
		load.lookups.longest.Round(time.Millisecond), load.lookups.n, load.placements.longest.Round(time.Millisecond), load.placements.n)
	return nil
}

func (d *demoCmd) killUnderLoad(ctx context.Context, leader *localcluster.Process) error {
	if !ctxtime.Wait(ctx, demoBefore) {
		return context.Cause(ctx)
	}
	d.Logf("   kill -9 %d  (%s, the leader)", leader.PID(), leader.Name)
	if err := leader.Kill(); err != nil {
		return fmt.Errorf("kill %s: %w", leader.Name, err)
	}
	killed := time.Now()
	next, err := d.awaitStatus(ctx, func(name string, reachable int) bool { return name != leader.Name && reachable >= 2 })
	if err != nil {
		return err
	}
	d.Logf("   %s is the leader after %v", next, time.Since(killed).Round(time.Millisecond))
	if !ctxtime.Wait(ctx, demoAfter) {
		return context.Cause(ctx)
	}
	d.Logf("   restart %s with the same command line", leader.Name)
	if err := d.cluster.Restart(leader); err != nil {
		return err
	}
	started := time.Now()
	if _, err := d.awaitStatus(ctx, func(_ string, reachable int) bool { return reachable == 3 }); err != nil {
		return err
	}
	d.Logf("   it rejoined after %v", time.Since(started).Round(time.Millisecond))
	ctxtime.Sleep(ctx, demoAfter)
	return context.Cause(ctx)
}

// awaitStatus waits until good accepts the leader and the number of reachable servers.
func (d *demoCmd) awaitStatus(ctx context.Context, good func(leader string, reachable int) bool) (leader string, err error) {
	for {
		resp, err := localcluster.Status(ctx, d.client)
		if err == nil {
			n := 0
			for _, s := range resp.Servers {
				if s.Reachable {
					n++
				}
			}
			if good(resp.Leader, n) {
				return resp.Leader, nil
			}
		}
		if !ctxtime.Wait(ctx, 20*time.Millisecond) {
			return "", errors.Join(context.Cause(ctx), err)
		}
	}
}

// gapTracker records the longest time that any caller went without a successful response.
type gapTracker struct {
	n       int
	longest time.Duration
}

// demoLoad is a set of callers that run lookups and placements.
type demoLoad struct {
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu           sync.Mutex
	lookups      gapTracker
	placements   gapTracker
	acknowledged map[placement.Identity]owner
	err          error
}

// startLoad starts the callers. Each sends its next request as soon as it has a response.
func (d *demoCmd) startLoad(ctx context.Context) *demoLoad {
	ctx, cancel := context.WithCancel(ctx)
	l := &demoLoad{cancel: cancel, acknowledged: map[placement.Identity]owner{}}
	known := slices.Collect(maps.Keys(d.placed))
	want := maps.Clone(d.placed)
	for i := range demoCallers {
		l.tasks.Go(func() {
			l.loop(ctx, &l.lookups, func(n int) error { return l.lookup(ctx, d.client, known[(n*demoCallers+i)%len(known)], want) })
		})
		l.tasks.Go(func() {
			l.loop(ctx, &l.placements, func(n int) error { return l.place(ctx, d.client, i, n) })
		})
	}
	return l
}

// loop calls once repeatedly until ctx is done. It tolerates the errors that a failover causes, and
// stops at any other error.
func (l *demoLoad) loop(ctx context.Context, g *gapTracker, once func(n int) error) {
	last := time.Now()
	for n := 0; ; n++ {
		err := once(n)
		if ctx.Err() != nil {
			return
		}
		now := time.Now()
		l.mu.Lock()
		switch {
		case err == nil:
			g.n, g.longest = g.n+1, max(g.longest, now.Sub(last))
			last = now
		case !errors.Is(err, lookupclient.ErrUnavailable) && !errors.Is(err, lookupclient.ErrOutcomeUnknown):
			l.err = errors.Join(l.err, err)
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
	}
}

func (l *demoLoad) lookup(ctx context.Context, c *lookupclient.Client, id placement.Identity, want map[placement.Identity]owner) error {
	p, err := c.Lookup(ctx, id)
	if err != nil {
		return err
	}
	if got := (owner{string(p.Member), uint64(p.Epoch)}); got != want[id] {
		return fmt.Errorf("%s was acknowledged as %v, but a lookup returned %v", id, want[id], got)
	}
	return nil
}

func (l *demoLoad) place(ctx context.Context, c *lookupclient.Client, caller, n int) error {
	id := placement.Identity{Kind: "file", Key: fmt.Sprintf("demo/%d/%d", caller, n)}
	p, _, err := c.Place(ctx, id)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[id] = owner{string(p.Member), uint64(p.Epoch)}
	return nil
}

// stop stops the callers and returns their errors.
func (l *demoLoad) stop() error {
	l.cancel()
	l.tasks.Wait()
	return l.err
}
