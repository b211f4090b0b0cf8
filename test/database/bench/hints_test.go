//go:build linux

package bench

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// steadyKeys is the number of keys in a test. Each has its own caller, who writes in a loop.
const steadyKeys = 24

// HAProxy learns the owners again after each event, and no acknowledged write is lost or doubled.
func TestBalancerLearnsOwners(t *testing.T) {
	s := newSite(t, fastSyncs, 10*time.Second) // the keys of a crashed agent wait for its lease
	for _, v := range []variant{withHints, agentsWithHints} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			d := s.deploy(t, v)
			d.wantDirectRequests(t, "the start")
			for _, e := range []struct {
				name    string
				mayFail bool
				run     func()
			}{
				{"a rollout", false, d.rollOut},
				{"a restart in place", false, func() { d.restart(d.ownerOfFirstKey(), d.stopGracefully) }},
				{"a crash", true, func() { d.restart(d.ownerOfFirstKey(), (*instance).Kill) }},
				{"a move", false, d.moveFirstKey},
			} {
				acknowledged, failures := d.writeDuring(t, e.run)
				t.Logf("%s: %d writes, %.1f%% forwarded", e.name, acknowledged, d.balancer.takeForwardedPercent())
				if len(failures) > 0 && !e.mayFail {
					t.Errorf("%s: %d requests failed, want none; the first: %v", e.name, len(failures), failures[0])
				}
				d.wantDirectRequests(t, e.name)
			}
		})
	}
}

// writeDuring writes to all keys while event runs, and compares the stored counts with the responses.
func (d *deployment) writeDuring(t *testing.T, event func()) (acknowledged int64, failures []error) {
	before := d.storedWrites("")
	var mu sync.Mutex
	var hasEnded atomic.Bool
	var callers sync.WaitGroup
	for key := range steadyKeys {
		callers.Go(func() {
			for isLast := false; !isLast; time.Sleep(100 * time.Millisecond) {
				isLast = hasEnded.Load()
				err := d.send("POST", d.anyAddress(), fmt.Sprint(key), 1)
				mu.Lock()
				if err == nil {
					acknowledged++
				} else {
					failures = append(failures, err)
				}
				mu.Unlock()
			}
		})
	}
	func() {
		defer callers.Wait() // also if the event ends the test
		defer hasEnded.Store(true)
		event()
	}()
	// A write that has failed may have been stored.
	if got := d.storedWrites("") - before; got < acknowledged || got > acknowledged+int64(len(failures)) {
		t.Errorf("got %d stored writes after %d acknowledged and %d failed ones", got, acknowledged, len(failures))
	}
	return acknowledged, failures
}

// wantDirectRequests checks that a few requests for each key teach HAProxy all owners.
func (d *deployment) wantDirectRequests(t *testing.T, after string) {
	const roundsMax = 5
	for round := 1; ; round++ {
		for key := range steadyKeys {
			d.lab.Must(d.send("POST", d.anyAddress(), fmt.Sprint(key), 1))
		}
		percent := d.balancer.takeForwardedPercent()
		if percent == 0 {
			return
		}
		if round == roundsMax {
			t.Fatalf("after %s: %.0f%% of the requests are still forwarded in round %d, want none", after, percent, round)
		}
	}
}

func (d *deployment) restart(p *instance, stop func(*instance)) {
	stop(p)
	d.balancer.awaitState(p, false)
	p.Restart()
	d.balancer.awaitState(p, true)
}

func (d *deployment) ownerOfFirstKey() *instance {
	row := d.run("place", d.name+"/0")
	for i := range d.instances {
		if p := d.instances[i].Load(); strings.Contains(row, p.peer) {
			return p
		}
	}
	d.lab.T.Fatalf("no process owns the key:\n%s", row)
	return nil
}

func (d *deployment) moveFirstKey() {
	owner := d.ownerOfFirstKey()
	next := d.instances[0].Load()
	if next == owner {
		next = d.instances[1].Load()
	}
	member := next.Name
	if !d.hasAgent {
		member = "127.0.0.1-" + proctest.Port(next.peer)
	}
	d.run("move", d.name+"/0", "--to", member)
}
