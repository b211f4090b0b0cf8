package recovery

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

var fleetSize = flag.Int("fleet", 0, "the number of members that the servers pay for, instead of each test's own")

// fault returns when the fault has ended.
type fault struct {
	name        string
	inject      func(*fleet)
	startsEmpty bool // no member has joined before
}

var (
	powerCut = fault{name: "power-cut", inject: func(f *fleet) {
		for _, s := range f.cluster.Servers {
			s.Kill()
		}
		time.Sleep(2 * time.Second)
		for _, s := range f.cluster.Servers {
			s.Start()
		}
	}}
	partition = fault{name: "partition", inject: func(f *fleet) {
		f.cluster.Network.Isolate(fleetHost, true, serverNames...)
		time.Sleep(10 * time.Second)
		f.cluster.Network.Isolate(fleetHost, false, serverNames...)
	}}
	coldStart      = fault{name: "cold-start", inject: func(f *fleet) { f.joinTogether(f.running) }, startsEmpty: true}
	rollingRestart = fault{name: "rolling-restart", inject: func(f *fleet) { f.restartInTurn(0) }}
	pausedRestart  = fault{name: "paused-restart", inject: func(f *fleet) { f.restartInTurn(5 * time.Second) }}
)

// restartInTurn restarts each server once the previous one is ready and pause has passed. The leader goes
// first whenever it can, which causes the most failovers.
func (f *fleet) restartInTurn(pause time.Duration) {
	var restarted []*raftnodetest.Server
	for range f.cluster.Servers {
		if len(restarted) > 0 {
			time.Sleep(pause)
		}
		leader, left := f.cluster.Leader(nil), f.cluster.Others(restarted...)
		next := left[0]
		for _, s := range left {
			if s == leader {
				next = s
			}
		}
		restarted = append(restarted, next)
		next.Stop()
		next.Start()
		for begin := time.Now(); !f.isReady(next); time.Sleep(pollInterval) {
			if time.Since(begin) > 15*time.Second {
				f.t.Fatalf("%s is not ready 15s after its restart", next.Name)
			}
		}
	}
}

func TestRecovery(t *testing.T) {
	running := longtest.Rounds(60, 30)
	large := setup{rsa2048, 3000, running, direct}
	for _, c := range []struct {
		setup
		fault
		limit       time.Duration
		keepsLeases bool
		isQuick     bool
	}{
		{setup: large, fault: powerCut, limit: 15 * time.Second, isQuick: true},
		{setup: large, fault: partition, limit: 15 * time.Second},
		{setup: large, fault: coldStart, limit: 15 * time.Second},
		{setup: large, fault: rollingRestart, limit: 15 * time.Second},
		{setup: large, fault: pausedRestart, limit: 15 * time.Second, keepsLeases: true},
		{setup: setup{rsa2048, 3000, running, headless}, fault: powerCut, limit: 20 * time.Second},
		{setup: setup{rsa2048, 3000, running, balanced}, fault: powerCut, limit: 20 * time.Second},
		{setup: setup{defaultKeys, 10_000, 100, direct}, fault: powerCut, limit: 20 * time.Second},
		// Rests must not cost more leases than they save. Without turns, these fleets are just too large.
		{setup: setup{rsa2048, 1200, running, direct}, fault: rollingRestart, limit: 5 * time.Second, keepsLeases: true},
		{setup: setup{defaultKeys, 2400, running, direct}, fault: rollingRestart, limit: 5 * time.Second, keepsLeases: true},
	} {
		t.Run(c.label()+"/"+c.fault.name, func(t *testing.T) {
			skipUnlessDue(t, c.isQuick)
			if *fleetSize > 0 {
				c.size, c.limit = *fleetSize, time.Minute
			}
			run(t, c.setup, func(f *fleet) {
				if !c.startsEmpty {
					f.joinInTurn(f.running)
				}
				f.startCharging()
				c.inject(f)
				took := f.awaitRecovery(f.running, c.limit)
				_, lost := count(f.joined())
				f.t.Logf("%d members: recovered after %v; for each, %.2f leases lost and %.1f signatures",
					f.size, took, float64(lost)/float64(f.running), float64(f.costs.signatures.Load())/float64(f.running))
				if c.keepsLeases && lost > 0 {
					f.t.Errorf("%d leases were lost, want none", lost)
				}
			})
		})
	}
}

func skipUnlessDue(t *testing.T, isQuick bool) {
	if testing.Short() {
		t.Skip("a slow test")
	}
	if !isQuick {
		longtest.Skip(t)
	}
}

// While a crowd of new members dials, the servers keep their leader and stay ready, connected members keep
// their leases, and callers place.
func TestCrowd(t *testing.T) {
	for _, s := range []setup{{rsa2048, 3000, longtest.Rounds(60, 30), direct}, {defaultKeys, 6000, 100, direct}} {
		t.Run(s.label(), func(t *testing.T) {
			skipUnlessDue(t, s.keys == rsa2048)
			if *fleetSize > 0 {
				s.size = *fleetSize
			}
			run(t, s, testCrowd)
		})
	}
}

func testCrowd(f *fleet) {
	const silentPerServer = 10
	connected := f.running / 3
	f.joinInTurn(connected)
	members, leader, caller := f.joined(), f.cluster.Leader(nil), f.open()
	keys := 0
	place := func() bool {
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		keys++
		_, _, err := caller.Place(ctx, placement.Identity{Kind: kind, Key: fmt.Sprint(keys)})
		return err == nil
	}
	place() // connects
	f.startCharging()

	for _, name := range serverNames {
		for range silentPerServer {
			defer must.Value(f.dial(f.ctx, name+grpcPort)).Close()
		}
	}
	f.joinTogether(f.running)
	ctx, cancel := context.WithCancel(f.ctx)
	var checks sync.WaitGroup
	defer checks.Wait()
	defer cancel()
	always := func(what string, interval time.Duration, holds func() bool) {
		checks.Go(func() {
			for begin := time.Now(); ctxtime.Wait(ctx, interval); {
				if !holds() {
					f.t.Errorf("%v after the crowd's start, it is false that %s", time.Since(begin), what)
					return
				}
			}
		})
	}
	always("the leader leads", pollInterval, leader.Node.IsLeader)
	always("a placement succeeds within 1s", 500*time.Millisecond, place)
	always("no connected member has lost a lease", time.Second, func() bool {
		_, lost := count(members)
		return lost == 0
	})
	for _, s := range f.cluster.Servers {
		always(s.Name+" is ready", 2*time.Second, func() bool { return f.isReady(s) })
	}
	f.t.Logf("%d members have joined after %v", f.size, f.awaitRecovery(connected+f.running, time.Minute))
}
