package isolation

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const tick, leaseExpiry = 250 * time.Millisecond, 6250 * time.Millisecond

// fleet simulates the leader and supervised processes that run kept identities.
type fleet struct {
	*cluster
	jobs      int
	restart   time.Duration                        // how long a process is down
	fatal     map[placement.Identity]time.Duration // how long after its start an identity kills
	processes []*process
	dead      map[placement.Incarnation]lease.Instant
	held      map[placement.Epoch]lease.Instant
	killed    int
}

type process struct {
	inc   placement.Incarnation // zero while it is down
	since lease.Instant
	dieAt lease.Instant
}

func newFleet(t *testing.T, level uint32, members, jobs int, restart time.Duration) *fleet {
	f := &fleet{cluster: newCluster(t, level), jobs: jobs, restart: restart, dead: map[placement.Incarnation]lease.Instant{}, held: map[placement.Epoch]lease.Instant{}}
	for i := range members {
		f.processes = append(f.processes, &process{inc: f.join(fmt.Sprint("m", i))})
	}
	for i := range jobs {
		f.do(&fsm.Place{Identity: job(i), Keep: true})
	}
	f.run(10 * time.Second)
	return f
}

func (f *fleet) kill(p *process) {
	if p.inc != 0 {
		f.deaths.Disconnected(p.inc, map[placement.Identity]placement.Epoch{}, f.now)
		f.dead[p.inc], f.killed = f.now, f.killed+1
		*p = process{since: f.now}
	}
}

func (f *fleet) run(d time.Duration) {
	for range d / tick {
		f.now = f.now.Add(tick)
		f.commit()
		for i, p := range f.processes {
			if p.inc == 0 && f.now.Sub(p.since) >= f.restart {
				p.inc = f.join(fmt.Sprint("m", i))
			} else if p.dieAt != 0 && f.now >= p.dieAt {
				f.kill(p)
			}
		}
		f.expire()
		for i := range f.jobs {
			f.start(job(i))
		}
	}
}

func (f *fleet) expire() {
	var due []placement.Incarnation
	for m := range f.view.Members() {
		if at, dead := f.dead[m.Incarnation]; dead && m.State.Alive() && f.now.Sub(at) >= leaseExpiry {
			due = append(due, m.Incarnation)
		}
	}
	blocks, lifts := f.deaths.Died(f.view, due, f.now)
	for _, b := range append(blocks, lifts...) {
		f.do(b)
	}
	for _, inc := range due {
		f.do(&fsm.Expire{Incarnation: inc})
		f.deaths.Ended(inc)
	}
}

// start places an identity that has no owner, and confirms it once its order has arrived.
func (f *fleet) start(id placement.Identity) {
	e, _ := f.view.Lookup(id)
	if e.Phase == placement.Absent && f.blockLeft(id) == 0 && f.view.Roster.Len() > 0 {
		e = f.do(&fsm.Place{Identity: id, IfKept: true}).Entry
		if until, divert := f.deaths.Separate(f.view, id, e, f.now); divert {
			e = f.do(&fsm.Fail{Identity: id, Epoch: e.Epoch, Failure: placement.Failure{Code: placement.FailureRefused}}).Entry
		} else {
			f.held[e.Epoch] = until
		}
	}
	for _, p := range f.processes {
		if e.Phase == placement.Pending && p.inc == e.Owner && f.now >= f.held[e.Epoch] {
			f.do(&fsm.Confirm{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
			if after, fatal := f.fatal[id]; fatal && p.dieAt == 0 {
				p.dieAt = f.now.Add(after)
			}
		}
	}
}

// wantRunning checks that the identities numbered from first on run.
func (f *fleet) wantRunning(name string, first int) {
	f.t.Helper()
	for i := first; i < f.jobs; i++ {
		if e, _ := f.view.Lookup(job(i)); e.Phase != placement.Settled || f.dead[e.Owner] != 0 {
			f.t.Errorf("%s: got %v %v and blocked for %v, want it running", name, job(i), e.Phase, f.blockLeft(job(i)))
		}
	}
}

// poison makes the first identities fatal, from their next start on.
func (f *fleet) poison(n int, after time.Duration) {
	f.fatal = map[placement.Identity]time.Duration{}
	for i := range n {
		f.fatal[job(i)] = after
		e, _ := f.view.Lookup(job(i))
		f.do(&fsm.Release{Identity: job(i), Incarnation: e.Owner, Epoch: e.Epoch})
	}
}

// Deaths that no identity causes: every identity runs 15s after the last one, whatever their rhythm.
func TestDeaths_InnocentRecover(t *testing.T) {
	victims := map[string]func(all []*process, round int, r *rand.Rand) []*process{
		"bad release":    func(all []*process, _ int, _ *rand.Rand) []*process { return all },
		"rolling update": func(all []*process, round int, _ *rand.Rand) []*process { return all[round%len(all):][:1] },
		"one bad host":   func(all []*process, _ int, _ *rand.Rand) []*process { return all[:1] },
		"out of memory":  func(all []*process, _ int, r *rand.Rand) []*process { return all[r.IntN(len(all)):][:1] },
	}
	for name, choose := range victims {
		for seed := range uint64(longtest.Rounds(200, 10)) {
			r := rand.New(rand.NewPCG(seed, 0))
			f := newFleet(t, fsm.OfferLevel, 1+r.IntN(4), 1+r.IntN(12), tick*time.Duration(1+r.IntN(32)))
			uptime, jitter := tick*time.Duration(1+r.IntN(60)), 1+r.IntN(2)*12
			for round := range 3 + r.IntN(6) {
				f.run(f.restart + uptime + tick*time.Duration(r.IntN(jitter)))
				for _, p := range choose(f.processes, round, r) {
					f.kill(p)
				}
			}
			f.run(15 * time.Second)
			f.wantRunning(fmt.Sprint(name, ", seed ", seed), 0)
		}
	}
}

func TestDeaths_FatalCostsEverFewer(t *testing.T) {
	for _, tt := range []struct {
		members, fatal int
		after, restart time.Duration
	}{
		{3, 1, 0, time.Second}, {3, 1, 0, 9 * time.Second}, {1, 1, 0, time.Second}, {1, 1, 0, 12 * time.Second}, {5, 2, 0, time.Second},
		{3, 1, 2 * time.Second, time.Second}, {2, 1, 8 * time.Second, time.Second}, {4, 1, 20 * time.Second, 8 * time.Second},
	} {
		f := newFleet(t, fsm.OfferLevel, tt.members, 20, tt.restart)
		f.poison(tt.fatal, tt.after)
		f.run(10 * time.Minute)
		first := f.killed
		f.run(10 * time.Minute)
		if first > 20*tt.fatal || f.killed-first > 2*tt.fatal {
			t.Errorf("%+v: got %d deaths and then %d, want at most 20 and 2 for each fatal identity", tt, first, f.killed-first)
		}
		for i := tt.fatal; i < f.jobs; i++ {
			if left := f.blockLeft(job(i)); left > 0 {
				t.Errorf("%+v: got %v blocked for %v, want no block", tt, job(i), left)
			}
		}
	}
}

// convicted returns a fleet whose first identity has a long block.
func convicted(t *testing.T) *fleet {
	f := newFleet(t, fsm.OfferLevel, 3, 6, time.Second)
	f.poison(1, 0)
	for i := 0; f.blockLeft(job(0)) < time.Minute; i++ {
		f.run(time.Second)
		if i == 600 {
			t.Fatal("got no long block")
		}
	}
	f.fatal = nil
	return f
}

func TestDeaths_LiftedByDeathWithoutIt(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		f := convicted(t)
		if newLeader {
			f.deaths = NewDeaths(f.view, f.now)
			for _, p := range f.processes {
				f.deaths.Connected(p.inc, f.now)
			}
		}
		f.kill(f.processes[0])
		f.run(leaseExpiry + time.Second)
		f.wantRunning(fmt.Sprint("new leader: ", newLeader), 0)
	}
}

func TestDeaths_KeepsOperatorsBlock(t *testing.T) {
	f, subject := convicted(t), snapshot.Subject{Identity: job(0)}
	f.do(&fsm.Block{Subject: subject, By: "ann"})
	f.kill(f.processes[0])
	f.run(leaseExpiry + time.Second)
	if b, _ := f.view.Block(subject); b.By != "ann" {
		t.Errorf("got block %+v, want ann's", b)
	}
}

func TestDeaths_NoLongBlockBeforeFinalizing(t *testing.T) {
	f := newFleet(t, fsm.LifecycleLevel, 3, 6, time.Second)
	f.poison(1, 0)
	for range 200 {
		f.run(time.Second)
		if f.blockLeft(job(0)) > shortBlock {
			t.Fatalf("got a block of %v, want at most %v", f.blockLeft(job(0)), shortBlock)
		}
	}
	f.do(&fsm.Block{Subject: snapshot.Subject{Identity: job(1)}, By: fsm.BlockedByCrashes, Lasts: 16_000})
	f.do(&fsm.Block{Subject: snapshot.Subject{Identity: job(2)}, By: "ann", Lasts: 16_000})
	if got := f.deaths.Step(f.view, f.now); len(got) != 1 || got[0].(*fsm.Unblock).Identity != job(1) {
		t.Errorf("got commands %v, want one that unblocks %v", got, job(1))
	}
}

// A release that exits whenever it starts an identity of the kind: no identity is at fault.
func TestDeaths_FatalKindRecovers(t *testing.T) {
	for seed := range uint64(longtest.Rounds(200, 10)) {
		r := rand.New(rand.NewPCG(seed, 0))
		f := newFleet(t, fsm.OfferLevel, 1+r.IntN(4), 2+r.IntN(11), tick*time.Duration(1+r.IntN(32)))
		after := tick * time.Duration(r.IntN(2)*r.IntN(12))
		f.poison(f.jobs, after)
		f.run(time.Duration(60+r.IntN(240)) * time.Second)
		f.fatal = nil
		f.run(after + 15*time.Second)
		f.wantRunning(fmt.Sprintf("seed %d, %d members, %d jobs, restart %v, after %v", seed, len(f.processes), f.jobs, f.restart, after), 0)
	}
}
