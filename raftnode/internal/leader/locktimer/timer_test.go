package locktimer

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func (s *state) lock(name string, id placement.SessionID, more ...time.Duration) placement.Epoch {
	s.t.Helper()
	a := &fsm.AcquireLock{Name: name, Session: id, Mode: placement.LockExclusive, Wait: true}
	if len(more) > 0 {
		a.Delay = more[0]
	}
	if len(more) > 1 {
		a.Patience = more[1]
	}
	return s.do(a).Token
}

func (s *state) holder(name string) placement.SessionID {
	l, _ := s.view.Lock(name)
	for c := range l.Holders() {
		return c.Session
	}
	return 0
}

// tick runs the lock timers once and returns what was due.
func (s *state) tick(d *Timer) Due {
	due := d.TakeDue(s.now)
	d.Propose(s.t.Context(), due)
	s.feed(d)
	return due
}

func TestKeepSession(t *testing.T) {
	var id placement.SessionID
	s, d := begun(t, func(s *state) { id = s.open(8 * time.Second) })
	s.now = s.now.Add(2 * time.Second)
	if got, lost, err := d.KeepSession(t.Context(), id); err != nil || got != 8*time.Second || len(lost) != 0 {
		t.Errorf("KeepSession = %v, %v, %v; want 8s and no lost claims", got, lost, err)
	}
	x, _ := s.view.Session(id)
	if got := d.SessionLeft(x); got != 10*time.Second {
		t.Errorf("the lease lasts for %v, want 10s", got)
	}
	later := s.open(time.Second) // the driver has not handled this change yet
	if got, _, err := d.KeepSession(t.Context(), later); err != nil || got != time.Second {
		t.Errorf("KeepSession of a new session = %v, %v; want 1s", got, err)
	}
	if _, _, err := d.KeepSession(t.Context(), 7); !errors.Is(err, ErrSessionOver) {
		t.Errorf("KeepSession of an unknown session = %v, want ErrSessionOver", err)
	}
	s.pulse = errRefused
	if _, _, err := d.KeepSession(t.Context(), id); !errors.Is(err, errRefused) {
		t.Errorf("after a failed leadership check: got %v, want its error", err)
	}
}

// Each session expires after its own TTL plus the clock-drift margin, and not before. Its expiry is
// retried until it is applied, and renewals are rejected from the decision on.
func TestExpiry_Retried(t *testing.T) {
	var short, long placement.SessionID
	s, d := begun(t, func(s *state) {
		short, long = s.open(4*time.Second), s.open(40*time.Second)
		s.lock("nightly", short)
		s.lock("nightly", long)
	})
	s.now = s.now.Add(5*time.Second - 1)
	if due := s.tick(d); len(due.sessions) != 0 {
		t.Fatalf("%v is due early", due)
	}
	s.now = s.now.Add(1)
	for _, what := range []func(){
		func() { s.refuse = errRefused },
		func() { s.refuse = nil },
	} {
		what()
		if due := s.tick(d); !slices.Equal(due.sessions, []placement.SessionID{short}) {
			t.Fatalf("due: %v, want %d", due.sessions, short)
		}
		if _, _, err := d.KeepSession(t.Context(), short); !errors.Is(err, ErrSessionOver) {
			t.Errorf("KeepSession with the expiry in flight = %v, want ErrSessionOver", err)
		}
	}
	if due := s.tick(d); len(due.sessions) != 0 || s.holder("nightly") != long {
		t.Errorf("after the expiry: got due %v and holder %d, want none and %d", due.sessions, s.holder("nightly"), long)
	}
	if _, open := s.view.Session(short); open || d.leases.Known(short) {
		t.Error("the expired session is still open or has a lease")
	}
}

// A new tenure grants every session its full TTL.
func TestNew_GrantsFullTTL(t *testing.T) {
	var id placement.SessionID
	s, d := begun(t, func(s *state) { id = s.open(4 * time.Second) })
	s.now = s.now.Add(4 * time.Second)
	d = New(s, d.now)
	s.now = s.now.Add(5*time.Second - 1)
	if due := s.tick(d); len(due.sessions) != 0 {
		t.Errorf("%v is due early", due.sessions)
	}
	s.now = s.now.Add(1)
	if due := s.tick(d); !slices.Equal(due.sessions, []placement.SessionID{id}) {
		t.Errorf("got due sessions %v, want %d", due.sessions, id)
	}
}

// A keepalive loads the view and renews the lease atomically, so it never renews an expired session.
func TestKeepSession_RacesExpiry(t *testing.T) {
	var id placement.SessionID
	s, d := begun(t, func(s *state) { id = s.open(4 * time.Second) })
	s.now = s.now.Add(full)
	s.between(d, func() { s.tick(d) })
	_, _, err := d.KeepSession(t.Context(), id)
	if _, open := s.view.Session(id); !open && err == nil {
		t.Error("KeepSession renewed an ended session")
	}
}

// The holder of a broken lock is notified by its next keepalive. The lock becomes free after its
// TTL plus the clock-drift margin, and not before. A new tenure restarts that wait.
func TestBrokenLock_WaitsForLease(t *testing.T) {
	var holder, next placement.SessionID
	var token placement.Epoch
	s, d := begun(t, func(s *state) {
		holder, next = s.open(8*time.Second), s.open(time.Minute)
		token = s.lock("nightly", holder)
		s.lock("nightly", next)
	})
	s.do(&fsm.BreakLock{Name: "nightly"})
	s.feed(d)
	if _, lost, err := d.KeepSession(t.Context(), holder); err != nil || len(lost) != 1 || lost[0].Name != "nightly" {
		t.Errorf("the holder got lost claims %v, %v; want nightly", lost, err)
	}
	if _, lost, err := d.KeepSession(t.Context(), next); err != nil || len(lost) != 0 {
		t.Errorf("another session got lost claims %v, %v; want none", lost, err)
	}
	s.now = s.now.Add(9 * time.Second)
	l, _ := s.view.Lock("nightly")
	c, _, _ := l.Claim(token)
	if got := d.DelayLeft("nightly", c); got != time.Second {
		t.Errorf("%v are left, want 1s", got)
	}
	d = New(s, d.now)
	for range 4 {
		s.now = s.now.Add(10*time.Second/4 - 1)
		_, _, _ = d.KeepSession(t.Context(), holder)
		if due := s.tick(d); len(due.delays) != 0 || s.holder("nightly") != 0 {
			t.Fatalf("got due delays %v and holder %d, want neither", due.delays, s.holder("nightly"))
		}
	}
	s.now = s.now.Add(4)
	s.refuse = errRefused
	if due := s.tick(d); len(due.delays) != 1 {
		t.Fatalf("got due delays %v, want one", due.delays)
	}
	s.refuse = nil
	if due := s.tick(d); len(due.delays) != 1 || s.holder("nightly") != next {
		t.Errorf("due: %v, and %d holds the lock, want %d", due.delays, s.holder("nightly"), next)
	}
}

// The end of a lock-delay is proposed when it expires, unless the lock was released before.
func TestLockDelay(t *testing.T) {
	var a, b placement.SessionID
	s, d := begun(t, func(s *state) {
		a, b = s.open(4*time.Second), s.open(time.Minute)
		s.lock("one", a, 4*time.Second)
		s.lock("one", b)
		s.lock("two", b, 4*time.Second)
	})
	s.do(&fsm.BreakLock{Name: "two"})
	s.feed(d)
	s.do(&fsm.ReleaseLock{Name: "two", Session: b})
	s.feed(d)
	if d.delays.Len() != 0 {
		t.Error("a released claim has a lock-delay, want none")
	}
	s.now = s.now.Add(5 * time.Second)
	s.tick(d)
	if s.holder("one") != 0 {
		t.Fatal("the lock was granted during its delay")
	}
	s.now = s.now.Add(5*time.Second - 1)
	if due := s.tick(d); len(due.delays) != 0 {
		t.Fatalf("%v is due early", due.delays)
	}
	s.now = s.now.Add(1)
	s.tick(d)
	if s.holder("one") != b {
		t.Errorf("%d holds the lock, want %d", s.holder("one"), b)
	}
}

// An unwatched claim is withdrawn after its idle timeout. A watched one stays queued.
func TestIdleClaim_Withdrawn(t *testing.T) {
	var ids []placement.SessionID
	var tokens []placement.Epoch
	s, d := begun(t, func(s *state) {
		for range 4 {
			ids = append(ids, s.open(5*time.Minute))
		}
	})
	for i, id := range ids {
		tokens = append(tokens, s.lock("nightly", id, 0, []time.Duration{0, time.Second, time.Second, 0}[i]))
	}
	s.feed(d)
	watched := d.WatchClaim("nightly", tokens[1])
	s.now = s.now.Add(time.Second - 1)
	if due := s.tick(d); len(due.withdrawn) != 0 {
		t.Fatalf("%v is due early", due.withdrawn)
	}
	s.now = s.now.Add(1)
	s.refuse = errRefused
	if due := s.tick(d); len(due.withdrawn) != 1 || due.withdrawn[0].token != tokens[2] {
		t.Fatalf("got withdrawals %v, want the claim with token %d", due.withdrawn, tokens[2])
	}
	s.refuse = nil
	s.tick(d)
	if l, _ := s.view.Lock("nightly"); l.Use.Waiting != 2 {
		t.Errorf("%d wait, want 2: one that is asked for, and one of patience without end", l.Use.Waiting)
	}
	s.now = s.now.Add(time.Second)
	if due := s.tick(d); len(due.withdrawn) != 0 {
		t.Errorf("got withdrawals %v of a watched claim, want none", due.withdrawn)
	}
	d.UnwatchClaim(watched)
	s.now = s.now.Add(time.Second - 1)
	if due := s.tick(d); len(due.withdrawn) != 0 {
		t.Errorf("%v is due early", due.withdrawn)
	}
	// A claim that is granted while its withdrawal is in flight keeps the lock.
	s.now = s.now.Add(1)
	due := d.TakeDue(s.now)
	s.do(&fsm.ReleaseLock{Name: "nightly", Session: ids[0]})
	d.Propose(t.Context(), due)
	s.feed(d)
	if len(due.withdrawn) != 1 || s.holder("nightly") != ids[1] {
		t.Errorf("due %v; %d holds the lock, want %d", due.withdrawn, s.holder("nightly"), ids[1])
	}
}

func TestWatchClaim(t *testing.T) {
	var a, b placement.SessionID
	s, d := begun(t, func(s *state) { a, b = s.open(time.Minute), s.open(time.Minute) })
	s.lock("one", a)
	token := s.lock("one", b)
	s.feed(d)
	one, other, gone := d.WatchClaim("one", token), d.WatchClaim("two", token), d.WatchClaim("one", token)
	if !d.UnwatchClaim(gone) {
		t.Error("UnwatchClaim = false with another watcher, want true")
	}
	fired := func(w *ClaimWatch) bool {
		select {
		case <-w.C:
			return true
		default:
			return false
		}
	}
	s.do(&fsm.CloseSession{Session: a})
	s.feed(d)
	if !fired(one) || fired(other) || fired(gone) {
		t.Errorf("fired: %t, other claim %t, canceled %t; want true, false, false", fired(one), fired(other), fired(gone))
	}
	d.Resync(s.view)
	if !fired(one) || !fired(other) || fired(other) {
		t.Error("a resync must fire every watch exactly once")
	}
	if d.UnwatchClaim(one) || d.UnwatchClaim(other) || len(d.watches) != 0 {
		t.Errorf("%d watches remain, want 0, and UnwatchClaim to return false", len(d.watches))
	}
}

// A watch yields its claim to an active call, but not to a canceled one.
func TestLingerOnClaim(t *testing.T) {
	s, d := begun(t, nil)
	token := s.lock("one", s.open(time.Minute))
	s.feed(d)
	watch := func() *ClaimWatch { return d.WatchClaim("one", token) }
	gone := func(w *ClaimWatch) *ClaimWatch {
		d.LingerOnClaim(w)
		return w
	}
	is := func(what string, w *ClaimWatch, want bool) {
		if left := d.UnwatchClaim(w); left != want {
			t.Errorf("%s: UnwatchClaim = %t, want %t", what, left, want)
		}
	}
	first, second := watch(), watch()
	first = gone(first)
	is("the second, beside one who has gone", second, false)
	is("the first, whom nobody joined since, behind the second", first, true)
	is("one who has gone alone", gone(watch()), false)
	first = gone(watch())
	second = watch()
	is("the second, beside one who has gone before", second, false)
	is("the first, whom the second joined", first, true)
	first, second = gone(watch()), gone(watch())
	is("the first, whom one joined who has gone", first, true)
	is("the second of two who have gone", second, false)
	first, second = gone(watch()), watch()
	is("the first, beside one who asks", first, true)
	is("the second, alone", second, false)
}

// A session that was opened for a lock is closed by the last call that leaves it, unless one of its
// calls got the lock. From that decision on, renewals are rejected even if the close is not applied
// yet.
func TestLeaveSession(t *testing.T) {
	var ids []placement.SessionID
	s, d := begun(t, func(s *state) {
		for range 4 {
			ids = append(ids, s.open(time.Minute))
		}
	})
	keeps := func(id placement.SessionID) bool {
		_, _, err := d.KeepSession(t.Context(), id)
		return err == nil
	}
	isOpen := func(id placement.SessionID) bool {
		_, open := s.view.Session(id)
		return open
	}
	given, both, again, stuck := ids[0], ids[1], ids[2], ids[3]
	for _, id := range []placement.SessionID{given, given, both, both, again, stuck} {
		d.JoinSession(id)
	}
	d.LeaveSession(t.Context(), given, false)
	if !isOpen(given) || !keeps(given) {
		t.Error("the session ended although its call was granted the lock")
	}
	d.LeaveSession(t.Context(), both, false)
	if !isOpen(both) {
		t.Error("the session ended although its call still waits")
	}
	d.LeaveSession(t.Context(), both, false)
	if isOpen(both) {
		t.Error("the session is open after all calls left it")
	}
	d.LeaveSession(t.Context(), again, true)
	if !isOpen(again) || !keeps(again) {
		t.Error("the session ended although its call will be retried")
	}
	s.refuse = errRefused
	d.LeaveSession(t.Context(), stuck, false)
	s.refuse = nil
	if !isOpen(stuck) || keeps(stuck) {
		t.Error("want a closing session to be open and to reject keepalives")
	}
	s.tick(d)
	if isOpen(stuck) {
		t.Error("the session is still open, want its rejected close retried")
	}
	s.feed(d)
	if len(d.joined) != 1 {
		t.Errorf("calls of %d sessions are remembered, want that of the lock alone", len(d.joined))
	}
}

// A resync recovers the lock timers after changes were lost.
func TestResync(t *testing.T) {
	var over, stays placement.SessionID
	s, d := begun(t, func(s *state) {
		over, stays = s.open(time.Minute), s.open(8*time.Second)
		s.lock("one", stays)
	})
	s.now = s.now.Add(4 * time.Second)
	s.do(&fsm.CloseSession{Session: over})
	late := s.open(8 * time.Second)
	s.lock("one", late, 0, time.Second)
	s.do(&fsm.BreakLock{Name: "one"})
	s.changes = nil
	d.Resync(s.view)
	if got, want := d.leases.All(), []placement.SessionID{stays, late}; !slices.Equal(got, want) {
		t.Errorf("sessions %v, want %v", got, want)
	}
	if d.delays.Len() != 1 || d.idleTimers.Len() != 1 {
		t.Errorf("got %d delays and %d idle timers, want 1 and 1", d.delays.Len(), d.idleTimers.Len())
	}
	d.Resync(s.view) // known timers keep their deadlines
	s.now = s.now.Add(6 * time.Second)
	if due := d.TakeDue(s.now); !slices.Equal(due.sessions, []placement.SessionID{stays}) || len(due.withdrawn) != 1 || len(due.delays) != 0 {
		t.Errorf("got due %+v, want one session, one withdrawal and no delay", due)
	}
	s.now = s.now.Add(4 * time.Second)
	if due := d.TakeDue(s.now); len(due.delays) != 1 {
		t.Errorf("got due %+v, want one delay", due)
	}
}

// Many sessions that die together expire in batches, which leaves room in the proposal queue.
func TestExpiry_Batched(t *testing.T) {
	const n = batchMax + 10
	s, d := begun(t, func(s *state) {
		e := snapshot.NewEditor(s.view)
		for i := range n {
			e.OpenSession(placement.Session{ID: placement.SessionID(i + 1), TTL: time.Second, Holder: fmt.Sprint(i)})
		}
		s.view = e.Publish()
		s.machine = fsm.New(s.view)
		s.machine.Observed = true
	})
	s.now = s.now.Add(2 * time.Second)
	for _, want := range []int{batchMax, 10, 0} {
		if due := s.tick(d); len(due.sessions) != want {
			t.Errorf("%d sessions are due, want %d", len(due.sessions), want)
		}
	}
	if s.view.SessionCount() != 0 || len(d.leases.All()) != 0 {
		t.Errorf("%d sessions remain, want none and no leases", s.view.SessionCount())
	}
}

// Rejected session expiries must not pile up into a proposal that the queue never accepts.
func TestExpiry_RetriesBatched(t *testing.T) {
	s, d := begun(t, func(s *state) {
		s.Propose(t.Context(), slices.Repeat([]fsm.Body{&fsm.OpenSession{Session: placement.Session{TTL: 4 * time.Second, Holder: "h"}}}, batchMax))
		s.Propose(t.Context(), slices.Repeat([]fsm.Body{&fsm.OpenSession{Session: placement.Session{TTL: 4 * time.Second, Holder: "h"}}}, batchMax))
	})
	s.now = s.now.Add(full)
	for _, s.refuse = range []error{errRefused, errRefused, nil, nil} {
		if due := s.tick(d); len(due.sessions) != batchMax {
			t.Errorf("%d are proposed to expire at once, want %d", len(due.sessions), batchMax)
		}
	}
	if n := s.view.SessionCount(); n != 0 {
		t.Errorf("%d sessions are open, want 0", n)
	}
}
