package offer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// fixture is a tenure on a real state machine with one member, and that member's orders.
type fixture struct {
	*Tracker
	t      *testing.T
	ctx    context.Context
	cancel context.CancelFunc
	member placement.Incarnation

	mu      sync.Mutex
	machine *fsm.Machine
	view    *snapshot.View
	used    int           // commands in the newest entry
	entries int           // proposed through the tracker
	gate    chan struct{} // if set, proposals wait until it is closed
	err     error         // if set, it is the outcome of every command
	sent    []Order
	stopped []Order
	decline bool
}

// run runs a test in virtual time.
func run(t *testing.T, test func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, machine: fsm.New(snapshot.Empty())}
		f.ctx, f.cancel = context.WithCancel(t.Context())
		if _, err := f.machine.Apply(1, 1, fsm.EncodeStart(fsm.Start{ClusterID: "c"})); err != nil {
			t.Fatal(err)
		}
		f.view = f.machine.Publish()
		f.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.FeatureLevel}})
		f.do(&fsm.SetFeatureLevel{Level: fsm.FeatureLevel})
		f.member = f.do(&fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}).Incarnation
		f.Tracker = NewTracker(f, f, noneDisplaced, highLimit)
		test(f)
		f.cancel()
		synctest.Wait()
		if len(f.offers) > 0 || len(f.commands) > len(f.unresolved) {
			t.Errorf("the tracker still has %d offers and counts %v", len(f.offers), f.commands)
		}
	})
}

// set changes the fixture while the tracker's goroutines may use it.
func (f *fixture) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fixture) apply(commands [][]byte) (outcomes []raftgroup.Outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.machine.Apply(f.view.Index+1, 1, fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: f.view.Index}, commands))
	if err != nil {
		panic(err)
	}
	f.view, f.used = f.machine.Publish(), len(commands)
	for _, r := range out.Results {
		outcomes = append(outcomes, raftgroup.Outcome{Result: r})
	}
	return outcomes
}

// do applies a command that does not pass through the tracker.
func (f *fixture) do(body fsm.Body) fsm.Result {
	command, err := fsm.Encode(fsm.Command{Body: body})
	if err != nil {
		f.t.Fatal(err)
	}
	return f.apply([][]byte{command})[0].Result
}

func (f *fixture) Context() context.Context { return f.ctx }

func (f *fixture) ProposeAll(ctx context.Context, commands [][]byte) ([]raftgroup.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f.mu.Lock()
	gate, err := f.gate, f.err
	f.entries++
	f.mu.Unlock()
	if gate != nil {
		<-gate
	}
	if err != nil {
		return slices.Repeat([]raftgroup.Outcome{{Err: err}}, len(commands)), nil
	}
	return f.apply(commands), nil
}

func (f *fixture) UnusedEpochs() (v *snapshot.View, first, end placement.Epoch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.view, placement.MakeEpoch(0, f.view.Index, f.used), placement.MakeEpoch(0, f.view.Index+1, 0)
}

func (f *fixture) Send(orders []Order) (unsent []Order) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.decline {
		return orders
	}
	f.sent = append(f.sent, orders...)
	return nil
}

func (f *fixture) Withdraw(order Order, stop bool) {
	if stop {
		f.set(func() { f.stopped = append(f.stopped, order) })
	}
}

func cart(n int) placement.Identity { return placement.Identity{Kind: "cart", Key: fmt.Sprint(n)} }

func place(n int) fsm.Command { return fsm.Command{Body: &fsm.Place{Identity: cart(n)}} }

// retry is a Place that gets no offer.
func retry(n int) fsm.Command {
	return fsm.Command{Body: &fsm.Place{Identity: cart(n)}, Again: true, Since: 1}
}

// placing is a call of Place in progress.
type placing struct {
	f        *fixture
	outcomes map[int]raftgroup.Outcome
}

// start calls Place, and returns when that call is blocked or has returned.
func (f *fixture) start(ctx context.Context, commands ...fsm.Command) *placing {
	p := &placing{f, map[int]raftgroup.Outcome{}}
	go f.Place(ctx, commands, func(results []Result) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, r := range results {
			if _, twice := p.outcomes[r.Index]; twice {
				f.t.Errorf("command %d has a second outcome", r.Index)
			}
			p.outcomes[r.Index] = r.Outcome
		}
	})
	synctest.Wait()
	return p
}

// want checks the outcome of each command so far.
func (p *placing) want(want ...string) {
	p.f.t.Helper()
	synctest.Wait()
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	for i := range want {
		got := "none"
		switch o, ok := p.outcomes[i]; {
		case asUnknown(o.Err) != nil:
			got = "unknown"
		case o.Err != nil:
			got = o.Err.Error()
		case ok && o.Result.Verdict == placement.Done:
			got = "new " + o.Result.Entry.Phase.String()
		case ok && o.Result.Verdict == placement.Already:
			got = "already " + o.Result.Entry.Phase.String()
		case ok:
			got = "rejected"
		}
		if got != want[i] {
			p.f.t.Errorf("command %d: got outcome %q, want %q", i, got, want[i])
		}
	}
}

func (f *fixture) confirm(o Order) raftgroup.Outcome {
	return f.Report(f.ctx, o.Owner, []fsm.Body{&fsm.Confirm{Identity: o.Identity, Incarnation: o.Owner, Epoch: o.Epoch}})[0]
}

func (f *fixture) wantOrders(n int) {
	f.t.Helper()
	if len(f.sent) != n {
		f.t.Fatalf("got %d orders, want %d", len(f.sent), n)
	}
}

func TestPlace_OneCommit(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(f.ctx, place(1), place(2))
		f.wantOrders(2)
		if f.entries != 0 || !f.Has(f.sent[1]) {
			f.t.Fatalf("before the confirmation: got %d entries, want none and an offer", f.entries)
		}
		if o := f.confirm(f.sent[1]); !o.Result.Verdict.OK() || f.entries != 1 || f.Has(f.sent[1]) {
			f.t.Errorf("got %+v after %d entries, want success after 1", o, f.entries)
		}
		p.want("none", "new settled")
		time.Sleep(Timeout)
		p.want("new pending", "new settled")
		if o := f.confirm(f.sent[0]); o.Result.Verdict != placement.Done {
			f.t.Errorf("the late confirmation got %+v, want Done", o)
		}
	})
}

func TestPlace_CommittedAsPending(t *testing.T) {
	run(t, func(f *fixture) {
		f.decline = true
		f.start(f.ctx, place(1)).want("new pending")
		f.decline = false

		ctx, cancel := context.WithTimeout(f.ctx, 20*time.Millisecond)
		defer cancel()
		p := f.start(ctx, place(2))
		time.Sleep(10 * time.Millisecond)
		p.want("new pending")

		p = f.start(ctx, place(3))
		cancel()
		p.want("unknown")
		if e, _ := f.view.Lookup(cart(3)); e.Phase != placement.Pending || e.Epoch != f.sent[1].Epoch {
			f.t.Errorf("after the caller has left: got %+v, want the offer as pending", e)
		}
	})
}

func TestReport_Failure(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(f.ctx, place(1))
		fail := &fsm.Fail{Identity: cart(1), Epoch: f.sent[0].Epoch, Failure: placement.Failure{Code: placement.FailureActivation}}
		if o := f.Report(f.ctx, f.member, []fsm.Body{fail})[0]; o.Result.Verdict != placement.Done {
			f.t.Errorf("got %+v, want Done", o)
		}
		p.want("new pending")
		if c, _ := f.view.Crash(cart(1)); c.Count != 1 {
			f.t.Errorf("got %d crashes, want 1", c.Count)
		}
	})
}

// A confirmation must not overtake the commit of its offer, or it would be rejected.
func TestReport_DuringCommit(t *testing.T) {
	run(t, func(f *fixture) {
		gate := make(chan struct{})
		f.gate = gate
		f.start(f.ctx, place(1))
		synctest.Sleep(Timeout)
		f.set(func() { f.gate = nil })
		time.AfterFunc(time.Second, func() { close(gate) })
		if o := f.confirm(f.sent[0]); o.Result.Verdict != placement.Done {
			f.t.Errorf("got %+v, want Done", o)
		}
	})
}

func TestReport_Expected(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(f.ctx, place(1), place(2), place(3))
		for _, o := range f.sent[:2] {
			f.Expect(f.member, []fsm.Body{&fsm.Confirm{Identity: o.Identity, Incarnation: o.Owner, Epoch: o.Epoch}})
		}
		time.Sleep(Timeout)
		p.want("none", "none", "new pending")
		f.confirm(f.sent[0])
		time.Sleep(expectedTimeout)
		p.want("new settled", "new pending")
	})
}

func TestReport_OtherMember(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(f.ctx, place(1))
		other := f.sent[0]
		other.Owner++
		if o := f.confirm(other); o.Result.Verdict != placement.NotPlaced {
			f.t.Errorf("got %+v, want NotPlaced", o)
		}
		p.want("none")
	})
}

func TestCommit_Outdated(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(f.ctx, place(1), place(2))
		f.do(&fsm.Join{Member: placement.Member{ID: "m2", Address: "h:1", Kinds: []string{"cart"}}})
		f.do(&fsm.Drain{Incarnation: f.member})
		if o := f.confirm(f.sent[0]); o.Result.Verdict != placement.EpochMismatch {
			f.t.Errorf("the draining member got %+v, want EpochMismatch", o)
		}
		time.Sleep(Timeout)
		p.want("new pending", "new pending")
		if !slices.Equal(f.stopped, f.sent[1:]) {
			f.t.Errorf("got stop orders %v, want %v", f.stopped, f.sent[1:])
		}
	})
}

// O1: a Place waits for the identity's offer, also one of the same call.
func TestPlace_WaitsForOffer(t *testing.T) {
	run(t, func(f *fixture) {
		first := f.start(f.ctx, place(1), place(1))
		second := f.start(f.ctx, retry(1), retry(2))
		ctx, cancel := context.WithCancel(f.ctx)
		third := f.start(ctx, place(1))
		cancel()
		f.wantOrders(1)
		first.want("none", "none")
		second.want("none", "new pending")
		third.want("unknown")
		f.confirm(f.sent[0])
		first.want("new settled", "already settled")
		second.want("already settled")
	})
}

// O1: no offer starts while a Place is in flight.
func TestPlace_InFlight(t *testing.T) {
	run(t, func(f *fixture) {
		f.gate = make(chan struct{})
		f.start(f.ctx, retry(1))
		f.start(f.ctx, place(1))
		close(f.gate)
		f.wantOrders(0)
	})
}

// O1: a command whose outcome is unknown is in flight until it is resolved.
func TestPlace_UnknownOutcome(t *testing.T) {
	run(t, func(f *fixture) {
		resolved := false
		f.err = &raftgroup.UnknownError{Resolved: func() bool { return resolved }}
		f.start(f.ctx, retry(1)).want("unknown")
		f.err = &raftgroup.UnknownError{}
		p := f.start(f.ctx, place(2))
		f.confirm(f.sent[0])
		p.want("unknown")

		f.err = raftgroup.ErrQueueFull
		f.start(f.ctx, place(1), place(2)).want(f.err.Error(), f.err.Error())
		resolved = true
		f.start(f.ctx, place(1), place(2)).want("none", f.err.Error())
	})
}

// O2: epochs ascend through the unused positions of the newest entry, also after a rejected commit.
func TestPlace_Epochs(t *testing.T) {
	run(t, func(f *fixture) {
		f.err, f.used = raftgroup.ErrQueueFull, placement.BatchCommandsMax-2
		first := placement.MakeEpoch(0, f.view.Index, f.used)
		p := f.start(f.ctx, place(1))
		time.Sleep(Timeout)
		p.want(f.err.Error())
		f.err = nil
		f.start(f.ctx, place(1), place(2)).want("none", "new pending")
		want := []Order{{cart(1), f.member, first}, {cart(1), f.member, first + 1}}
		if !slices.Equal(f.sent, want) || !slices.Equal(f.stopped, want[:1]) {
			f.t.Errorf("got orders %v and stop orders %v, want %v and a stop of the first", f.sent, f.stopped, want)
		}
	})
}

func TestPlace_TenureEnds(t *testing.T) {
	run(t, func(f *fixture) {
		p := f.start(context.Background(), place(1))
		f.cancel()
		f.Close()
		p.want(raftgroup.ErrNotLeader.Error())
		if o := f.confirm(f.sent[0]); !errors.Is(o.Err, context.Canceled) || f.entries != 0 {
			f.t.Errorf("got %+v after %d entries, want a rejection and none", o, f.entries)
		}
	})
}

func TestPlace_NearQuota(t *testing.T) {
	run(t, func(f *fixture) {
		f.Tracker = NewTracker(f, f, noneDisplaced, func() int { return offersMax })
		f.start(f.ctx, place(1), retry(2)).want("none", "new pending")
		f.start(f.ctx, place(3)).want("new pending")
	})
}

// evictions are the commands that end a pending placement of cart(1). The move needs the member m2.
var evictions = []fsm.Body{
	&fsm.Evict{Identity: cart(1)},
	&fsm.Block{Subject: snapshot.Subject{Identity: cart(1)}},
	&fsm.Move{Identity: cart(1), To: "m2"},
}

// O4: a command that ends a pending placement ends an offer, whether that is open or being committed.
func TestPropose_EndsOffer(t *testing.T) {
	for _, body := range evictions {
		for _, age := range []time.Duration{0, Timeout} {
			run(t, func(f *fixture) {
				gate := make(chan struct{})
				f.gate = gate
				p := f.start(f.ctx, place(1))
				f.do(&fsm.Join{Member: placement.Member{ID: "m2", Address: "h:1", Kinds: []string{"cart"}}})
				synctest.Sleep(age)
				f.set(func() { f.gate = nil })
				time.AfterFunc(time.Second, func() { close(gate) })
				if o := f.Propose(f.ctx, fsm.Command{Body: body})[0]; o.Result.Verdict != placement.Done {
					f.t.Errorf("%T after %v: got %+v, want Done", body, age, o)
				}
				f.do(&fsm.Unblock{Subject: snapshot.Subject{Identity: cart(1)}})
				if o := f.confirm(f.sent[0]); o.Result.Verdict != placement.NotPlaced {
					f.t.Errorf("%T after %v: the confirmation got %+v, want NotPlaced", body, age, o)
				}
				p.want("new pending")
			})
		}
	}
}

// O4: no offer starts while such a command is in flight.
func TestPropose_InFlight(t *testing.T) {
	for _, body := range evictions {
		run(t, func(f *fixture) {
			f.gate = make(chan struct{})
			go f.Propose(f.ctx, fsm.Command{Body: body})
			synctest.Wait()
			f.start(f.ctx, place(1))
			close(f.gate)
			f.wantOrders(0)
		})
	}
}

// O1: a Place of the leader's own does not overtake an offer.
func TestPropose_Place(t *testing.T) {
	run(t, func(f *fixture) {
		f.start(f.ctx, place(1))
		if got, want := f.Propose(f.ctx, place(1))[0].Result.Entry.Epoch, f.sent[0].Epoch; got != want {
			f.t.Errorf("got epoch %d, want that of the offer, %d", got, want)
		}
	})
}

// A blocked member's offers are not accepted, even after the block has ended.
func TestCommit_MemberWasBlocked(t *testing.T) {
	run(t, func(f *fixture) {
		f.start(f.ctx, place(1))
		member := snapshot.Subject{Member: "m1"}
		f.Propose(f.ctx, fsm.Command{Body: &fsm.Block{Subject: member}}, fsm.Command{Body: &fsm.Unblock{Subject: member}})
		if o := f.confirm(f.sent[0]); o.Result.Verdict != placement.NotPlaced {
			f.t.Errorf("got %+v, want NotPlaced", o)
		}
	})
}

// highLimit is a limit on placements that no test reaches.
func highLimit() int { return 1 << 30 }
