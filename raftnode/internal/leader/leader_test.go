package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// state is a fake single-server group that commits immediately.
type state struct {
	t       *testing.T
	machine *fsm.Machine
	view    *snapshot.View
	index   uint64
	now     lease.Instant
	tenure  *raftgroup.Tenure
	pulse   error
	refuse  error // error that rejects proposals
	lose    error // error in the outcome of each command
	changes []fsm.Change
	asked   int
	looked  func() // called after each View

	proposing sync.Mutex
}

func (s *state) View() *snapshot.View {
	v := s.view
	if s.looked != nil {
		s.looked()
	}
	return v
}

func (s *state) apply(data []byte) *fsm.Output {
	s.t.Helper()
	s.index++
	out, err := s.machine.Apply(s.index, 1, data)
	if err != nil {
		s.t.Fatal(err)
	}
	s.view = s.machine.Publish()
	s.changes = append(s.changes, out.Changes...)
	return out
}

func (s *state) ProposeAll(_ context.Context, commands [][]byte) ([]raftgroup.Outcome, error) {
	s.proposing.Lock()
	defer s.proposing.Unlock()
	s.asked++
	if s.refuse != nil {
		return nil, s.refuse
	}
	outcomes := make([]raftgroup.Outcome, len(commands))
	if s.lose != nil {
		for i := range outcomes {
			outcomes[i].Err = s.lose
		}
		return outcomes, nil
	}
	for i, r := range s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands)).Results {
		outcomes[i].Result = r
	}
	return outcomes, nil
}

func (s *state) Context() context.Context { return s.t.Context() }

func (s *state) UnusedEpochs() (v *snapshot.View, first, end placement.Epoch) { return s.view, 0, 0 }

func (s *state) CheckLeadership(context.Context, time.Duration) (raftgroup.LeadershipCheck, error) {
	return raftgroup.LeadershipCheck{T0: s.now, Index: s.index, Tenure: s.tenure}, s.pulse
}

func (s *state) do(body fsm.Body) fsm.Result {
	s.t.Helper()
	c, err := fsm.Encode(fsm.Command{Body: body})
	if err != nil {
		s.t.Fatal(err)
	}
	return s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, [][]byte{c})).Results[0]
}

func (s *state) join(name string) placement.Incarnation {
	s.t.Helper()
	return s.do(&fsm.Join{Member: placement.Member{ID: placement.MemberID(name), Address: name + ":1", Kinds: []string{"file"}}}).Incarnation
}

func id(n int) placement.Identity { return placement.Identity{Kind: "file", Key: fmt.Sprint(n)} }

const (
	ttl      = 4 * time.Second
	full     = 5 * time.Second // the TTL plus the clock-drift margin
	activate = 3 * time.Second
)

// begun returns a state prepared by before, and the driver of a tenure that starts with it.
func begun(t *testing.T, before func(*state)) (*state, *Driver) {
	t.Helper()
	s := &state{t: t, machine: fsm.New(snapshot.Empty()), now: lease.Instant(time.Hour)}
	s.machine.Observed = true
	s.apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", Seed: 1, MemberTTL: uint64(ttl), Time: 1}))
	if before != nil {
		before(s)
	}
	s.changes = nil
	s.tenure = &raftgroup.Tenure{Term: 1}
	d := newDriver(s.tenure, s, s, Config{MemberTTL: ttl, ActivationTimeout: activate, Now: func() lease.Instant { return s.now }})
	d.resync(s.view)
	return s, d
}

// feed passes the pending changes to the driver.
func (s *state) feed(d *Driver) {
	d.applyChanges(s.changes)
	s.changes = nil
}

func queued(t *testing.T, s *orders.Session) []orders.Order {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	list, err := s.Next(ctx)
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("next: %v", err)
	}
	slices.SortFunc(list, func(a, b orders.Order) int { return a.Identity.Compare(b.Identity) })
	return list
}

func TestAttach_ResendsOrders(t *testing.T) {
	var inc placement.Incarnation
	var settled, pending fsm.Result
	s, d := begun(t, func(s *state) {
		inc = s.join("a")
		settled, pending = s.do(&fsm.Place{Identity: id(1)}), s.do(&fsm.Place{Identity: id(2)})
		s.do(&fsm.Confirm{Identity: id(1), Incarnation: inc, Epoch: settled.Entry.Epoch})
	})
	first, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := queued(t, first), []orders.Order{{Identity: id(2), Epoch: pending.Entry.Epoch}}; !slices.Equal(got, want) {
		t.Errorf("orders %v, want %v", got, want)
	}
	s.do(&fsm.Evict{Identity: id(1)})
	third := s.do(&fsm.Place{Identity: id(3)})
	s.feed(d)
	both := []orders.Order{{Identity: id(1), Epoch: settled.Entry.Epoch, Action: orders.Stop}, {Identity: id(3), Epoch: third.Entry.Epoch}}
	if got := queued(t, first); !slices.Equal(got, both) {
		t.Errorf("orders %v, want %v", got, both)
	}
	// A resync finds the same orders and does not send them again.
	d.resync(s.view)
	if got := queued(t, first); len(got) != 0 {
		t.Errorf("got orders %v after a resync, want none", got)
	}
	second, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := queued(t, second), slices.Insert(both, 1, orders.Order{Identity: id(2), Epoch: pending.Entry.Epoch}); !slices.Equal(got, want) {
		t.Errorf("orders %v, want %v", got, want)
	}
	if _, err := first.Next(t.Context()); !errors.Is(err, ErrReplaced) {
		t.Errorf("the replaced session: got %v, want ErrReplaced", err)
	}
	d.Detach(first)
	if !d.Attached(inc) {
		t.Error("detaching the replaced session detached its successor")
	}
	d.Detach(second)
	if d.Attached(inc) {
		t.Error("Attached = true after Detach, want false")
	}
}

func TestSession_EndsWithMember(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	s.do(&fsm.Place{Identity: id(1)})
	s.feed(d)
	s.do(&fsm.Expire{Incarnation: inc})
	s.feed(d)
	if _, err := session.Next(t.Context()); !errors.Is(err, ErrGone) {
		t.Errorf("next: %v, want ErrGone", err)
	}
	if _, err := d.Attach(inc); !errors.Is(err, ErrGone) {
		t.Errorf("attach: %v, want ErrGone", err)
	}
	if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, ErrGone) {
		t.Errorf("keepalive: %v, want ErrGone", err)
	}
	if d.mu.orders.Len() != 0 || d.LeaseLeft(inc) != 0 {
		t.Errorf("the driver retains %d orders and a lease of %v, want none", d.mu.orders.Len(), d.LeaseLeft(inc))
	}
}

// A resync detects a member whose end was among the lost changes.
func TestResync_FindsEndedMember(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	w := d.Watches.Watch(id(9))
	s.do(&fsm.Leave{Incarnation: inc})
	d.resync(s.view)
	if _, err := session.Next(t.Context()); !errors.Is(err, ErrGone) {
		t.Errorf("next: %v, want ErrGone", err)
	}
	select {
	case <-w.C:
	default:
		t.Error("the resync did not fire the watch")
	}
	d.Watches.Unwatch(w) // allowed after the watch has fired
}

func TestKeepalive_NeedsOwnTenure(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	s.now = s.now.Add(2 * time.Second)
	if got, err := d.Keepalive(t.Context(), inc); err != nil || got != ttl {
		t.Errorf("Keepalive = %v, %v; want %v", got, err, ttl)
	}
	if got := d.LeaseLeft(inc); got != full {
		t.Errorf("the lease lasts for %v, want %v", got, full)
	}
	s.pulse = raftgroup.ErrNotLeader
	if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, raftgroup.ErrNotLeader) {
		t.Errorf("after a failed leadership check: got %v, want ErrNotLeader", err)
	}
	s.pulse, s.tenure = nil, &raftgroup.Tenure{Term: 2}
	if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, raftgroup.ErrNotLeader) {
		t.Errorf("after another tenure's leadership check: got %v, want ErrNotLeader", err)
	}
}

func TestExpiry_RetriedUntilApplied(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	s.now = s.now.Add(full - 1)
	if due := d.takeExpired(s.now); len(due) != 0 {
		t.Fatalf("%v expired early", due)
	}
	s.now = s.now.Add(1)
	for _, what := range []func(){
		func() { s.refuse = raftgroup.ErrQueueFull },
		func() { s.refuse, s.lose = nil, &raftgroup.UnknownError{Term: 1, Err: context.DeadlineExceeded} },
		func() { s.lose = nil },
	} {
		what()
		due := d.takeExpired(s.now)
		if !slices.Equal(due, []placement.Incarnation{inc}) {
			t.Fatalf("got expired %v, want %d", due, inc)
		}
		if again := d.takeExpired(s.now); len(again) != 0 {
			t.Errorf("got %v again while its expiry is in flight, want none", again)
		}
		if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, ErrGone) {
			t.Errorf("Keepalive with the expiry in flight = %v, want ErrGone", err)
		}
		d.expire(t.Context(), due)
	}
	s.feed(d)
	if m := s.view.Incarnation(inc); m != nil && m.State.Alive() || len(d.takeExpired(s.now)) != 0 {
		t.Errorf("got member %+v, want it ended and no further expiry", m)
	}
}

// between runs do right after the next View call, unless the driver's lock is held then.
func (s *state) between(d *Driver, do func()) {
	s.looked = func() {
		if !d.mu.TryLock() {
			return // nothing can interleave
		}
		d.mu.Unlock()
		s.looked = nil
		do()
	}
}

// A keepalive loads the view and renews the lease atomically. If an expiry were applied in between,
// the lease table would have dropped the member, and would renew an ended incarnation.
func TestKeepalive_RacesExpiry(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	s.now = s.now.Add(full)
	s.between(d, func() {
		d.expire(t.Context(), d.takeExpired(s.now))
		s.feed(d)
	})
	_, err := d.Keepalive(t.Context(), inc)
	if m := s.view.Incarnation(inc); !m.State.Alive() && err == nil {
		t.Error("Keepalive renewed the lease of an ended member")
	}
}

// A superseded member that is still alive gets placements again once its successor has ended.
func TestReinstate_AfterSuccessorEnds(t *testing.T) {
	var old, next placement.Incarnation
	s, d := begun(t, func(s *state) { old, next = s.join("a"), s.join("a") })
	keep := func() placement.MemberState {
		t.Helper()
		if _, err := d.Keepalive(t.Context(), old); err != nil {
			t.Fatal(err)
		}
		d.reinstate(t.Context(), d.takeReinstatements())
		s.feed(d)
		return s.view.Incarnation(old).State
	}
	if got := keep(); got != placement.MemberSuperseded {
		t.Fatalf("while its successor lives the member is %v, want MemberSuperseded", got)
	}
	s.do(&fsm.Leave{Incarnation: next})
	s.feed(d)
	if got := d.takeReinstatements(); got != nil {
		t.Errorf("got reinstatements %v before a keepalive, want none", got)
	}
	if got := keep(); got != placement.MemberLive {
		t.Errorf("after a keepalive the member is %v, want MemberLive", got)
	}
	if r := s.do(&fsm.Place{Identity: id(1)}); r.Entry.Owner != old {
		t.Errorf("got owner %v, want %v", r.Entry.Owner, old)
	}
}

// A draining member stays draining when it is reinstated, even if it renewed its lease twice before
// that.
func TestReinstate_KeepsDrain(t *testing.T) {
	var old placement.Incarnation
	s, d := begun(t, func(s *state) {
		old = s.join("a")
		s.do(&fsm.Drain{Incarnation: old, Rate: 5})
		s.do(&fsm.Leave{Incarnation: s.join("a")})
	})
	keep := func() {
		t.Helper()
		if _, err := d.Keepalive(t.Context(), old); err != nil {
			t.Fatal(err)
		}
	}
	keep()
	keep()
	incarnations := d.takeReinstatements()
	keep()
	d.reinstate(t.Context(), incarnations)
	d.reinstate(t.Context(), d.takeReinstatements())
	s.feed(d)
	if m := s.view.Incarnation(old); m.State != placement.MemberDraining || m.DrainRate != 5 {
		t.Errorf("the member is %v at rate %d, want MemberDraining at 5", m.State, m.DrainRate)
	}
}

func TestOverdue_TriesNextCandidate(t *testing.T) {
	s, d := begun(t, func(s *state) {
		s.join("a")
		s.join("b")
	})
	r := s.do(&fsm.Place{Identity: id(1)})
	s.feed(d)
	s.now = s.now.Add(activate - 1)
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Fatalf("%v is overdue early", late)
	}
	s.now = s.now.Add(1)
	late := d.takeOverdue(s.now)
	if len(late) != 1 || late[0].id != id(1) {
		t.Fatalf("got overdue %v, want only file/1", late)
	}
	if again := d.takeOverdue(s.now); len(again) != 0 {
		t.Errorf("got %v again while its failure is in flight, want none", again)
	}
	s.refuse = raftgroup.ErrQueueFull
	d.proposeFailures(t.Context(), late)
	s.refuse = nil
	late = d.takeOverdue(s.now)
	d.proposeFailures(t.Context(), late)
	s.feed(d)
	e, owner := s.view.Lookup(id(1))
	if e.Phase != placement.Pending || owner.Incarnation == r.Entry.Owner || e.Epoch <= r.Entry.Epoch {
		t.Errorf("got %+v, want it pending on the other member with a later epoch", e)
	}
	if f := d.Failures(id(1)); len(f) == 0 || f[0].Member != r.Owner.ID || f[0].Failure != (placement.Failure{Code: placement.FailureTimeout}) {
		t.Errorf("got failures %v, want a timeout of the first owner", f)
	}
	// The next candidate gets the full timeout.
	s.now = s.now.Add(activate - 1)
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Errorf("%v is overdue early", late)
	}
	s.do(&fsm.Confirm{Identity: id(1), Incarnation: e.Owner, Epoch: e.Epoch})
	s.feed(d)
	if f := d.Failures(id(1)); len(f) != 0 {
		t.Errorf("got failures %v after the confirmation, want none", f)
	}
}

func TestFailures_BoundedAndExpire(t *testing.T) {
	s, d := begun(t, nil)
	inc := s.join("a")
	for i := range placement.AttemptsMax + 5 {
		d.Failed(id(1), inc, placement.Failure{Text: fmt.Sprint(i)})
	}
	d.Failed(id(2), 99, placement.Failure{Text: "unknown member"})
	f := d.Failures(id(1))
	if len(f) != placement.AttemptsMax || f[0].Text != "5" || f[0].Member != "a" {
		t.Errorf("got failures %v, want the latest AttemptsMax, of member a", f)
	}
	if f := d.Failures(id(2)); len(f) != 1 || f[0].Member != "" {
		t.Errorf("got failures %v, want one without a member", f)
	}
	s.now = s.now.Add(failureRetention)
	d.takeOverdue(s.now)
	if f := d.Failures(id(1)); len(f) != 0 || len(d.mu.failures) != 0 {
		t.Errorf("got failures %v after the retention time, want none", f)
	}
}

// Recorded failures belong to one placement. They are dropped when a placement starts, and when
// anything but a failure ends it.
func TestFailures_PerPlacement(t *testing.T) {
	pending := placement.Entry{Phase: placement.Pending, Epoch: 7}
	next := placement.Entry{Phase: placement.Pending, Epoch: 8, Attempt: 1}
	ended := func(cause fsm.Cause) fsm.Change {
		return fsm.Change{Type: fsm.PlacementChanged, Cause: cause, Identity: id(1)}
	}
	is := func(cause fsm.Cause, e placement.Entry) fsm.Change {
		return fsm.Change{Type: fsm.PlacementChanged, Cause: cause, Identity: id(1), Entry: e}
	}
	for name, x := range map[string]struct {
		changes []fsm.Change
		left    int
	}{
		"the next candidate is tried": {[]fsm.Change{is(fsm.CauseFail, next)}, 1},
		"no candidate is left":        {[]fsm.Change{ended(fsm.CauseFail)}, 1},
		"it is evicted":               {[]fsm.Change{ended(fsm.CauseEvict)}, 0},
		"the next one died":           {[]fsm.Change{is(fsm.CauseFail, next), {Type: fsm.MemberEnded}}, 0},
		"it is placed again":          {[]fsm.Change{ended(fsm.CauseFail), is(fsm.CausePlace, pending)}, 0},
		"it is settled":               {[]fsm.Change{is(fsm.CauseConfirm, placement.Entry{Phase: placement.Settled, Epoch: 8})}, 0},
	} {
		s, d := begun(t, nil)
		inc := s.join("a")
		for i := range x.changes {
			c := &x.changes[i]
			if c.Type == fsm.MemberEnded {
				c.Member = s.View().Incarnation(inc)
			}
			if c.Entry.Phase != placement.Absent {
				c.Entry.Owner = inc
			}
		}
		pending.Owner = inc
		d.applyChanges([]fsm.Change{is(fsm.CausePlace, pending)})
		d.Failed(id(1), inc, placement.Failure{Text: "no memory"})
		d.applyChanges(x.changes)
		if f := d.Failures(id(1)); len(f) != x.left {
			t.Errorf("%s: %d failures, want %d", name, len(f), x.left)
		}
	}
}

func fired(w *Watch) bool {
	select {
	case <-w.C:
		return true
	default:
		return false
	}
}

func TestWatch_FiresOnce(t *testing.T) {
	s, d := begun(t, func(s *state) { s.join("a") })
	one, other, same, gone := d.Watches.Watch(id(1)), d.Watches.Watch(id(2)), d.Watches.Watch(id(1)), d.Watches.Watch(id(1))
	d.Watches.Unwatch(gone)
	s.do(&fsm.Place{Identity: id(1)})
	s.feed(d)
	if !fired(one) || !fired(same) || fired(other) || fired(gone) {
		t.Errorf("fired: %t, %t, other identity %t, canceled %t; want true, true, false, false", fired(one), fired(same), fired(other), fired(gone))
	}
	s.do(&fsm.Place{Identity: id(1)})
	s.feed(d)
	d.Watches.Unwatch(one)
	d.Watches.Unwatch(other)
	if len(d.Watches.heads) != 0 {
		t.Errorf("%d watches remain, want 0", len(d.Watches.heads))
	}
}

// Completed removals wake only the calls that wait for one, not the possibly thousands that wait
// for a confirmation.
func TestWatch_CompletedRemovals(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		inc = s.join("a")
		for i := range 3 {
			r := s.do(&fsm.Place{Identity: id(i)})
			s.do(&fsm.Confirm{Identity: id(i), Incarnation: inc, Epoch: r.Entry.Epoch})
		}
		s.do(&fsm.Place{Identity: id(3)})
	})
	release := func(i int) {
		e, _ := s.view.Lookup(id(i))
		s.do(&fsm.Release{Identity: id(i), Incarnation: inc, Epoch: e.Epoch})
	}
	release(0)
	s.feed(d)
	settled, absent, pending := d.Watches.Watch(id(1)), d.Watches.Watch(id(4)), d.Watches.Watch(id(3))
	removed, same := d.Watches.Watch(id(0)), d.Watches.Watch(id(0))
	release(2) // the driver handles this after the watch has started
	late := d.Watches.Watch(id(2))
	s.feed(d)
	if fired(removed) || !fired(late) {
		t.Errorf("when a removal starts: another identity's watch fired = %t, its own = %t; want false, true", fired(removed), fired(late))
	}
	late = d.Watches.Watch(id(2))
	s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: s.index}, nil))
	s.feed(d)
	if !fired(removed) || !fired(same) || !fired(late) {
		t.Errorf("when removals complete: fired = %t, %t, %t; want all true", fired(removed), fired(same), fired(late))
	}
	if fired(settled) || fired(absent) || fired(pending) {
		t.Errorf("unrelated watches fired = %t, %t, %t; want all false", fired(settled), fired(absent), fired(pending))
	}
	for _, w := range []*Watch{settled, absent, pending, removed, same, late} {
		d.Watches.Unwatch(w)
	}
	if len(d.Watches.heads)+len(d.Watches.removing) != 0 {
		t.Errorf("%d watches and %d removal watches remain, want 0", len(d.Watches.heads), len(d.Watches.removing))
	}
}

// A member runs a limited number of activations concurrently. Those that time out in its queue were
// never attempted and do not count as crashes. The member still gets stop orders for them.
func TestOverdue_QueuedIsNoCrash(t *testing.T) {
	const n = placement.ActivatingMax + 10
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		inc = s.join("a")
		s.do(&fsm.SetKind{Kind: "file", Settings: placement.KindSettings{Attempts: 1}})
	})
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	s.doAll(n, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	s.feed(d)
	queued(t, session)
	s.now = s.now.Add(activate)
	d.proposeFailures(t.Context(), d.takeOverdue(s.now))
	s.feed(d)
	for i := range n {
		crash, _ := s.view.Crash(id(i))
		want := uint32(1)
		if i >= placement.ActivatingMax {
			want = 0
		}
		if f := d.Failures(id(i)); crash.Count != want || len(f) != 1 || f[0].Code.Crash() != (want == 1) {
			t.Errorf("%v: got %d crashes and failures %v, want %d crashes and one failure", id(i), crash.Count, f, want)
		}
	}
	if list := queued(t, session); len(list) != n || list[0].Action != orders.Stop {
		t.Errorf("got %d orders, want %d stops", len(list), n)
	}
}

// The servers once ran with --member-ttl 1h and now use a few seconds. Once all of the long leases
// have expired, an unresponsive member expires after the TTL that it was granted.
func TestExpiry_UsesGrantedTTL(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		s.apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", MemberTTL: uint64(time.Hour), Time: 1}))
		s.apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", MemberTTL: uint64(ttl), Time: 1}))
		inc = s.join("a")
	})
	for range 3 * 60 { // it renews its lease for three hours
		s.now = s.now.Add(time.Minute)
		if granted, err := d.Keepalive(t.Context(), inc); err != nil || granted != ttl {
			t.Fatalf("Keepalive = %v, %v; want %v", granted, err, ttl)
		}
	}
	s.now = s.now.Add(2 * full)
	if due := d.takeExpired(s.now); !slices.Contains(due, inc) {
		t.Errorf("a member with TTL %v has not expired after %v; its lease lasts %v more", ttl, 2*full, d.LeaseLeft(inc))
	}
}

// A tenure lowers the recorded lease durations once all earlier leases have expired, and not
// before, so that later tenures need not wait for them.
func TestDriver_LowersRecordedLeases(t *testing.T) {
	for _, previous := range []fsm.Start{
		{ClusterID: "c", MemberTTL: uint64(time.Hour), ReadLease: uint64(time.Minute)},
		{ClusterID: "c", MemberTTL: uint64(time.Second), ReadLease: uint64(time.Hour)},
	} {
		s, d := begun(t, func(s *state) { s.apply(fsm.EncodeStart(previous)) })
		d.config.ReadLease = time.Second
		update := func(after time.Duration) {
			s.now = d.startedAt.Add(after)
			d.updateRecord(t.Context(), s.now)
			d.tasks.Wait()
		}
		over := lease.Stretch(time.Hour)
		update(over - recordCheckInterval)
		if s.asked != 0 {
			t.Errorf("%+v: the leases were lowered before the previous ones expired", previous)
		}
		s.refuse = raftgroup.ErrQueueFull
		update(over)
		s.refuse = nil
		update(over + recordCheckInterval)
		if c := s.view.Cluster; c.MaxMemberTTL != uint64(ttl) || c.MaxReadLease != uint64(time.Second) {
			t.Errorf("%+v: got recorded leases of %v and %v, want 4s and 1s", previous, time.Duration(c.MaxMemberTTL), time.Duration(c.MaxReadLease))
		}
		update(over + 2*recordCheckInterval)
		if s.asked != 2 {
			t.Errorf("%+v: got %d proposals, want 2", previous, s.asked)
		}
	}
}
