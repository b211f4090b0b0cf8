package leader

import (
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/leader/locktimer"
)

// A resync of a large state is slow and works on the view from its start. Members that join and
// renew their leases meanwhile must stay alive.
func TestResync_KeepsNewMember(t *testing.T) {
	s, d := begun(t, nil)
	before := s.view
	inc := s.join("a")
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Keepalive(t.Context(), inc); err != nil {
		t.Fatal(err)
	}
	d.resync(before)
	if session.Ended() {
		t.Error("the resync ended the new member's session")
	}
	s.feed(d)
	if left := d.LeaseLeft(inc); left != full {
		t.Errorf("%v are left of its lease, want %v", left, full)
	}
}

// An expiry in flight still blocks renewals, even if its subject is newer than the view of the
// resync.
func TestResync_KeepsExpiryInFlight(t *testing.T) {
	s, d := begun(t, nil)
	before := s.view
	inc, id := s.join("a"), s.open(4*time.Second)
	if _, err := d.Keepalive(t.Context(), inc); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.Locks.KeepSession(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(full)
	if due := d.takeExpired(s.now); len(due) != 1 {
		t.Fatalf("got expired members %v, want one", due)
	}
	if due := d.Locks.TakeDue(s.now); due.Empty() {
		t.Fatalf("got expired sessions %v, want one", due)
	}
	d.resync(before)
	if _, err := d.Keepalive(t.Context(), inc); !errors.Is(err, ErrGone) {
		t.Errorf("Keepalive = %v, want ErrGone", err)
	}
	if _, _, err := d.Locks.KeepSession(t.Context(), id); !errors.Is(err, locktimer.ErrSessionOver) {
		t.Errorf("KeepSession = %v, want ErrSessionOver", err)
	}
}

// A resync sends its orders when it finishes, and it may take longer than the confirmation timeout.
// That timeout must start with the order.
func TestResync_TimeoutStartsWithOrder(t *testing.T) {
	s, d := begun(t, nil)
	session, err := d.Attach(s.join("a"))
	if err != nil {
		t.Fatal(err)
	}
	s.do(&fsm.Place{Identity: id(1)})
	s.looked = func() { s.looked, s.now = nil, s.now.Add(activate) }
	d.resync(s.view)
	if list := queued(t, session); len(list) != 1 {
		t.Fatalf("got orders %v, want one", list)
	}
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Errorf("a new order is already overdue: %v", late[0].why)
	}
	s.now = s.now.Add(activate)
	if late := d.takeOverdue(s.now); len(late) != 1 {
		t.Errorf("%d orders are overdue after the timeout, want 1", len(late))
	}
}
