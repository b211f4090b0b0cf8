package leader

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/snapshot"
)

// settle places identities and confirms them.
func (s *state) settle(from, n int) {
	s.t.Helper()
	var commands [][]byte
	encode := func(b fsm.Body) {
		c, err := fsm.Encode(fsm.Command{Body: b})
		if err != nil {
			s.t.Fatal(err)
		}
		commands = append(commands, c)
	}
	for i := range n {
		encode(&fsm.Place{Identity: id(from + i)})
	}
	results := s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands)).Results
	commands = nil
	for i, r := range results {
		encode(&fsm.Confirm{Identity: id(from + i), Incarnation: r.Entry.Owner, Epoch: r.Entry.Epoch})
	}
	s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands))
}

func blockMember(name string) *fsm.Block {
	return &fsm.Block{Subject: snapshot.Subject{Member: placement.MemberID(name)}}
}

// step runs one drain step and waits for its proposals.
func (s *state) step(d *Driver) {
	d.drainStep(s.t.Context())
	d.tasks.Wait()
	s.feed(d)
}

// owns returns how many of an incarnation's placements are being evicted, and how many it owns.
func (s *state) owns(inc placement.Incarnation) (asked, all int) {
	for p := range s.view.Placements() {
		if p.Entry.Owner == inc {
			all++
			if p.Entry.Draining {
				asked++
			}
		}
	}
	return asked, all
}

func TestDrain_RespectsWindow(t *testing.T) {
	for name, leave := range map[string]func(s *state, inc placement.Incarnation) fsm.Body{
		"draining": func(_ *state, inc placement.Incarnation) fsm.Body { return &fsm.Drain{Incarnation: inc} },
		"blocked":  func(*state, placement.Incarnation) fsm.Body { return blockMember("a") },
	} {
		t.Run(name, func(t *testing.T) {
			const n = 3*drainWindow + 7
			var a, b placement.Incarnation
			s, d := begun(t, func(s *state) {
				a = s.join("a")
				s.settle(0, n)
				b = s.join("b")
			})
			s.step(d)
			if asked, _ := s.owns(a); asked != 0 {
				t.Fatalf("a live member has %d evictions, want 0", asked)
			}
			s.do(leave(s, a))
			s.feed(d)
			for released := 0; released < n; {
				s.step(d)
				s.step(d) // evictions in progress count against the window
				asked, all := s.owns(a)
				if asked == 0 || asked > drainWindow || all != n-released {
					t.Fatalf("after %d releases: %d of %d placements are being evicted, want 1 to drainWindow", released, asked, all)
				}
				var commands [][]byte
				for p := range s.view.Placements() {
					if p.Entry.Owner == a && p.Entry.Draining {
						c, err := fsm.Encode(fsm.Command{Body: &fsm.Release{Identity: p.Identity, Incarnation: a, Epoch: p.Entry.Epoch}})
						if err != nil {
							t.Fatal(err)
						}
						commands = append(commands, c)
					}
				}
				s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands))
				s.feed(d)
				released += len(commands)
			}
			want := s.asked
			if name == "blocked" {
				want++ // the proposal that ends it
			}
			s.step(d)
			s.step(d)
			if s.asked != want {
				t.Errorf("got %d proposals once the member owns nothing, want %d", s.asked, want)
			}
			if m := s.view.Incarnation(a); m.State.Alive() == (name == "blocked") {
				t.Errorf("the empty member is %v, want it ended only if it is blocked", m.State)
			}
			if e := s.do(&fsm.Place{Identity: id(n)}).Entry; e.Owner != b {
				t.Errorf("a new placement went to %d, want %d", e.Owner, b)
			}
		})
	}
}

// A placement that is being moved still goes to its target if its owner starts to drain.
func TestDrain_KeepsMoveTarget(t *testing.T) {
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.settle(0, 1)
		s.join("b")
		s.do(&fsm.Drain{Incarnation: a})
	})
	s.looked = func() {
		s.looked = nil
		s.do(&fsm.Move{Identity: id(0), To: "b"})
	}
	s.step(d)
	if s.asked != 1 {
		t.Fatalf("the driver made %d proposals, want 1", s.asked)
	}
	if m, ok := s.view.Move(id(0)); !ok || m.To != "b" {
		t.Errorf("the move's target is %q, want b", m.To)
	}
}

// A drain that is flagged right after a step has loaded its view is found by the next step.
func TestDrain_RacesStep(t *testing.T) {
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.settle(0, 1)
	})
	s.looked = func() {
		s.looked = nil
		s.do(&fsm.Drain{Incarnation: a})
		s.feed(d)
	}
	s.step(d)
	s.step(d)
	if asked, _ := s.owns(a); asked != 1 {
		t.Errorf("got %d evictions, want 1", asked)
	}
}

// The next tenure continues a drain from the replicated state.
func TestDrain_ResumesInNextTenure(t *testing.T) {
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.settle(0, drainWindow+10)
		s.do(&fsm.Drain{Incarnation: a})
	})
	s.step(d)
	next := newDriver(&raftgroup.Tenure{Term: 1}, s, s, d.config)
	next.resync(s.view)
	session, err := next.Attach(a)
	if err != nil {
		t.Fatal(err)
	}
	list := queued(t, session)
	if len(list) != drainWindow || list[0].Action != orders.Stop {
		t.Fatalf("the next tenure orders %d stops, want %d", len(list), drainWindow)
	}
	for _, o := range list[:50] {
		s.do(&fsm.Release{Identity: o.Identity, Incarnation: a, Epoch: o.Epoch})
	}
	s.feed(next)
	s.step(next)
	if asked, all := s.owns(a); asked != drainWindow-40 || all != asked {
		t.Errorf("%d of %d placements are being evicted, want all %d", asked, all, drainWindow-40)
	}
}

// A failed proposal is retried until the drain is turned off.
func TestDrain_RetriesFailedProposal(t *testing.T) {
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.settle(0, 5)
		s.do(&fsm.Drain{Incarnation: a})
	})
	s.refuse = raftgroup.ErrQueueFull
	s.step(d)
	s.step(d)
	if s.asked < 2 {
		t.Errorf("got %d proposals, want at least 2", s.asked)
	}
	s.refuse = nil
	s.do(&fsm.Drain{Incarnation: a, Off: true})
	s.feed(d)
	s.step(d)
	if asked, _ := s.owns(a); asked != 0 {
		t.Errorf("got %d evictions after the undrain, want 0", asked)
	}
}

// No incarnation of a blocked member can renew its lease, whatever it owns, even after the block
// has expired. It ends once it has released everything, or when its lease expires.
func TestBlocked_GetsNoRenewal(t *testing.T) {
	var previous, current, empty, other placement.Incarnation
	s, d := begun(t, func(s *state) {
		previous = s.join("a")
		s.settle(0, 1)
		current = s.join("a")
		s.settle(1, 1)
		empty = s.join("c")
		s.do(blockMember("a"))
		s.do(blockMember("c"))
		other = s.join("b")
		s.settle(2, 1)
	})
	session, err := d.Attach(empty)
	if err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(time.Second)
	granted := func(want map[placement.Incarnation]time.Duration) {
		t.Helper()
		for inc, want := range want {
			for _, ask := range []func() (time.Duration, error){
				func() (time.Duration, error) { return d.Keepalive(t.Context(), inc) },
				func() (time.Duration, error) { return d.Resume(t.Context(), inc) },
			} {
				if got, err := ask(); err != nil || got != want {
					t.Errorf("a keepalive of %d: %v, %v, want %v", inc, got, err, want)
				}
			}
		}
	}
	granted(map[placement.Incarnation]time.Duration{previous: 0, current: 0, empty: 0, other: ttl})
	if left := d.LeaseLeft(current); left != full-time.Second {
		t.Errorf("the lease of the blocked member lasts for %v, want %v", left, full-time.Second)
	}
	s.step(d)
	for _, inc := range []placement.Incarnation{previous, current} {
		if asked, all := s.owns(inc); asked != all || all != 1 {
			t.Errorf("incarnation %d: %d of %d placements are being evicted, want 1 of 1", inc, asked, all)
		}
	}
	if _, err := session.Next(t.Context()); !errors.Is(err, ErrGone) {
		t.Errorf("the session of one that owned nothing: %v, want ErrGone", err)
	}
	s.do(&fsm.Unblock{Subject: snapshot.Subject{Member: "a"}})
	s.feed(d)
	granted(map[placement.Incarnation]time.Duration{previous: 0, current: 0, other: ttl})
	e, _ := s.view.Lookup(id(1))
	s.do(&fsm.Release{Identity: id(1), Incarnation: current, Epoch: e.Epoch})
	s.feed(d)
	granted(map[placement.Incarnation]time.Duration{current: 0})
	s.step(d)
	for _, inc := range []placement.Incarnation{empty, current} {
		if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, ErrGone) || s.view.Incarnation(inc).State != placement.MemberLeft {
			t.Errorf("empty incarnation %d: got %v and state %v, want ErrGone and MemberLeft", inc, err, s.view.Incarnation(inc).State)
		}
	}
	// The incarnation that releases nothing expires with its lease, never earlier.
	s.now = s.now.Add(full - time.Second - 1)
	if due := d.takeExpired(s.now); len(due) != 0 {
		t.Fatalf("%v expired early", due)
	}
	s.now = s.now.Add(1)
	if due := d.takeExpired(s.now); !slices.Equal(due, []placement.Incarnation{previous}) {
		t.Errorf("got expired %v, want %d", due, previous)
	}
}

// The end of a blocked member is proposed again after a failure, but not while a proposal is in
// flight.
func TestBlocked_RetriesFailedEnd(t *testing.T) {
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.do(blockMember("a"))
	})
	s.lose = errors.New("lost")
	s.step(d)
	s.step(d)
	if s.asked != 2 {
		t.Errorf("got %d proposals, want 2", s.asked)
	}
	s.lose = nil
	d.mu.proposed[a] = true
	s.step(d)
	if s.asked != 2 || !s.view.Incarnation(a).State.Alive() {
		t.Errorf("with a proposal in flight: the member is %v, want it alive and no new proposal", s.view.Incarnation(a).State)
	}
	delete(d.mu.proposed, a)
	s.step(d)
	if s.view.Incarnation(a).State != placement.MemberLeft {
		t.Errorf("the member is %v, want MemberLeft", s.view.Incarnation(a).State)
	}
}

// The pending placements of a blocked member fail immediately and may go to another member, because
// it may no longer confirm them.
func TestBlocked_FailsPendingPlacements(t *testing.T) {
	var a, b placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.do(&fsm.Place{Identity: id(1)})
		b = s.join("b")
	})
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Fatalf("%d placements are overdue before the block, want 0", len(late))
	}
	s.do(blockMember("a"))
	s.feed(d)
	e, _ := s.view.Lookup(id(1))
	if r := s.do(&fsm.Confirm{Identity: id(1), Incarnation: a, Epoch: e.Epoch}); r.Verdict != placement.Barred {
		t.Errorf("Confirm by a blocked member: got %v, want Barred", r.Verdict)
	}
	d.proposeFailures(t.Context(), d.takeOverdue(s.now))
	s.feed(d)
	if e := s.do(&fsm.Place{Identity: id(1)}).Entry; e.Owner != b || e.Phase != placement.Pending {
		t.Errorf("got %+v, want pending on %d", e, b)
	}
	if f := d.Failures(id(1)); len(f) != 1 || f[0].Code.Crash() || f[0].Member != "a" {
		t.Errorf("got failures %v, want one of a that is no crash", f)
	}
}

// An operator's expiry stops the renewals. The member ends only when its lease has expired.
func TestEnd_WaitsForTheLease(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(2 * time.Second)
	if _, err := d.Keepalive(t.Context(), inc); err != nil {
		t.Fatal(err)
	}
	if err := d.End(inc, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := session.Next(t.Context()); !errors.Is(err, ErrGone) {
		t.Errorf("its session: %v, want ErrGone", err)
	}
	for _, ask := range []func() (time.Duration, error){
		func() (time.Duration, error) { return d.Keepalive(t.Context(), inc) },
		func() (time.Duration, error) { return d.Resume(t.Context(), inc) },
	} {
		if _, err := ask(); !errors.Is(err, ErrGone) {
			t.Errorf("renewal after End = %v, want ErrGone", err)
		}
	}
	s.now = s.now.Add(full - 1)
	if due := d.takeExpired(s.now); len(due) != 0 {
		t.Fatalf("%v expired early", due)
	}
	s.now = s.now.Add(1)
	due := d.takeExpired(s.now)
	d.expire(t.Context(), due)
	s.feed(d)
	if m := s.view.Incarnation(inc); m != nil && m.State.Alive() || len(d.mu.ended) != 0 {
		t.Errorf("got member %+v and %d pending ends, want it ended and 0", m, len(d.mu.ended))
	}
	for _, inc := range []placement.Incarnation{inc, 7} {
		if err := d.End(inc, ""); !errors.Is(err, ErrGone) {
			t.Errorf("End(%d) = %v, want ErrGone", inc, err)
		}
	}
}

func TestOverdue_UsesKindTimeout(t *testing.T) {
	s, d := begun(t, func(s *state) {
		s.join("a")
		s.do(&fsm.SetKind{Kind: "file", Settings: placement.KindSettings{ConfirmMs: 500, Attempts: 1}})
	})
	s.do(&fsm.Place{Identity: id(1)})
	s.feed(d)
	s.now = s.now.Add(500*time.Millisecond - 1)
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Fatalf("%v is overdue early", late)
	}
	s.now = s.now.Add(1)
	late := d.takeOverdue(s.now)
	if len(late) != 1 {
		t.Fatalf("got overdue %v, want one", late)
	}
	d.proposeFailures(t.Context(), late)
	if f := s.changes[len(s.changes)-1].Failed; f == nil || f.Code != placement.FailureTimeout {
		t.Errorf("got failure %v, want a timeout", f)
	}
}

// A drain never exceeds its rate, even after a stall or in the next tenure. A blocked member drains
// without a rate limit.
func TestDrain_RespectsRate(t *testing.T) {
	const rate, n = 20, 500
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		a = s.join("a")
		s.settle(0, n)
		s.do(&fsm.Drain{Incarnation: a, Rate: rate})
	})
	// run runs the steps of the given duration and returns the number of new evictions.
	run := func(d *Driver, long time.Duration) int {
		before, _ := s.owns(a)
		for range long / clockTick {
			s.now = s.now.Add(clockTick)
			s.step(d)
		}
		after, _ := s.owns(a)
		return after - before
	}
	for second := range 3 {
		if got := run(d, time.Second); got > rate || got < rate-3 {
			t.Errorf("second %d: got %d evictions, want about %d", second+1, got, rate)
		}
	}
	s.now = s.now.Add(time.Hour) // no step ran in this time
	if got := run(d, clockTick); got > rate {
		t.Errorf("after an hour's stall: got %d evictions in one step, want at most %d", got, rate)
	}
	s.now = s.now.Add(-time.Minute)
	if got := run(d, time.Second); got > rate {
		t.Errorf("after the clock went back: got %d evictions, want at most %d", got, rate)
	}
	next := newDriver(&raftgroup.Tenure{Term: 1}, s, s, d.config)
	next.resync(s.view)
	if got := run(next, time.Second); got > rate || got == 0 {
		t.Errorf("next tenure: got %d evictions, want 1 to %d", got, rate)
	}
	s.do(&fsm.Drain{Incarnation: a, Rate: 2 * rate})
	s.feed(next)
	if got := run(next, time.Second); got > 2*rate || got <= rate {
		t.Errorf("at twice the rate: got %d evictions, want about %d", got, 2*rate)
	}
	s.do(blockMember("a"))
	s.feed(next)
	asked, _ := s.owns(a)
	if got := run(next, clockTick); got != drainWindow-asked {
		t.Errorf("after a block: got %d evictions, want %d", got, drainWindow-asked)
	}
}

// One step finds a small member's placements, however many others there are.
func TestScans_SkipOtherMembers(t *testing.T) {
	const own, others = 100, 50_000
	var a placement.Incarnation
	s, d := begun(t, func(s *state) {
		s.do(&fsm.SetKind{Kind: "file", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}})
		a = s.join("a")
		s.settle(0, own)
		s.join("b")
		s.do(&fsm.Drain{Incarnation: a})
		s.doAll(others, func(i int) fsm.Body { return &fsm.Place{Identity: id(own + i)} })
	})
	session, err := d.Attach(a)
	if err != nil {
		t.Fatal(err)
	}
	d.SendOwned(session, map[string]time.Duration{"file": time.Minute})
	d.owned.step(s.view, s.now)
	if got := len(queued(t, session)); got != own {
		t.Errorf("the member was sent %d of its placements, want %d", got, own)
	}
	s.step(d)
	if asked, _ := s.owns(a); asked != own {
		t.Errorf("got %d evictions, want %d", asked, own)
	}
}
