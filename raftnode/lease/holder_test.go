package lease

import (
	"testing"
	"time"
)

// H1: the lease starts before the request was sent, and only one request is outstanding at a time.
func TestHolder_LeaseStartsAtRequest(t *testing.T) {
	h := NewHolder(7)
	nonce, ok := h.Request(1 * second)
	if !ok || nonce == 0 {
		t.Fatalf("Request = %d, %v; want a nonzero nonce", nonce, ok)
	}
	if _, ok := h.Request(2 * second); ok {
		t.Error("a second Request succeeded while one is outstanding")
	}
	if got := h.Waiting(3 * second); got != 2*time.Second {
		t.Errorf("Waiting = %v, want 2s", got)
	}
	l, ok := h.Granted(Grant{Nonce: nonce, ReadLease: 4 * time.Second, Floor: 12})
	if !ok || l != (Lease{Expiry: 5 * second, Floor: 12}) {
		t.Errorf("Granted = %+v, %v; want expiry at 5s and floor 12", l, ok)
	}
	if got := h.Waiting(3 * second); got != 0 {
		t.Errorf("Waiting after the response = %v, want 0", got)
	}
}

// H2: only the response to the outstanding request is accepted, and only once. A response to a
// previous incarnation is rejected.
func TestHolder_RejectsOtherNonce(t *testing.T) {
	previous, h := NewHolder(1000), NewHolder(2000)
	old, _ := previous.Request(0)
	if _, ok := h.Granted(Grant{Nonce: 0, ReadLease: time.Second}); ok {
		t.Error("accepted a grant without a request")
	}
	first, _ := h.Request(0)
	h.GiveUp()
	if _, ok := h.Granted(Grant{Nonce: first, ReadLease: time.Second}); ok {
		t.Error("accepted the grant of an abandoned request")
	}
	second, ok := h.Request(1 * second)
	if !ok {
		t.Fatal("Request failed after the previous one was abandoned")
	}
	for _, nonce := range []uint64{first, old, 0} {
		if _, ok := h.Granted(Grant{Nonce: nonce, ReadLease: time.Second}); ok {
			t.Errorf("accepted a grant with the wrong nonce %d", nonce)
		}
	}
	if _, ok := h.Granted(Grant{Nonce: second, ReadLease: time.Second}); !ok {
		t.Error("rejected the grant of the outstanding request")
	}
	if _, ok := h.Granted(Grant{Nonce: second, ReadLease: time.Second}); ok {
		t.Error("accepted the same grant twice")
	}
}

func TestRequestTracker_NonceSkipsZero(t *testing.T) {
	a := RequestTracker{nonce: ^uint64(0)}
	if nonce, ok := a.Ask(0); !ok || nonce == 0 {
		t.Errorf("Ask = %d, %v; want a nonzero nonce", nonce, ok)
	}
}

// A holder renews after a quarter of the lease has elapsed.
func TestHolder_RenewsEveryQuarter(t *testing.T) {
	h := NewHolder(7)
	if !h.Due(0) {
		t.Error("Due = false without a lease, want true")
	}
	nonce, _ := h.Request(1 * second)
	if h.Due(9 * second) {
		t.Error("Due = true with a request outstanding, want false")
	}
	h.Granted(Grant{Nonce: nonce, ReadLease: 4 * time.Second})
	if h.Due(2*second-1) || !h.Due(2*second) {
		t.Error("Due does not change to true at a quarter of the lease")
	}
}

// H3: a lease serves a read if the state has reached the floor and the lease has not expired.
func TestLease_Serves(t *testing.T) {
	l := &Lease{Expiry: 5 * second, Floor: 12}
	for _, tt := range []struct {
		l     *Lease
		index uint64
		now   Instant
		want  bool
	}{{l, 12, 5*second - 1, true}, {l, 11, 0, false}, {l, 12, 5 * second, false}, {l, 13, 0, true}, {nil, 99, -1, false}} {
		if got := tt.l.Serves(tt.index, tt.now); got != tt.want {
			t.Errorf("%+v serves index %d at %v: %v, want %v", tt.l, tt.index, time.Duration(tt.now), got, tt.want)
		}
	}
	if l.Left(4*second) != time.Second || l.Left(6*second) != 0 || (*Lease)(nil).Left(0) != 0 {
		t.Errorf("Left = %v at 4s and %v at 6s, want 1s and 0", l.Left(4*second), l.Left(6*second))
	}
}

// M2: a member's lease starts before the keepalive was sent, and is never shortened.
func TestMemberLease_StartsAtKeepalive(t *testing.T) {
	k := Keep(1*second, 4*time.Second)
	for _, tt := range []struct {
		k    MemberLease
		want Instant
	}{{k, 5 * second}, {k.Extend(3*second, 4*time.Second), 7 * second}, {k.Extend(2*second, time.Second), 5 * second}} {
		if tt.k.Expiry != tt.want {
			t.Errorf("Expiry = %v, want %v", time.Duration(tt.k.Expiry), time.Duration(tt.want))
		}
	}
	if k.Left(4*second) != time.Second || k.Left(5*second) != 0 || k.Left(9*second) != 0 {
		t.Errorf("Left = %v at 4s and %v at 5s, want 1s and 0", k.Left(4*second), k.Left(5*second))
	}
}

func TestRequestTracker_BeganEndsRequest(t *testing.T) {
	var a RequestTracker
	nonce, _ := a.Ask(1 * second)
	a.Began(2 * second)
	if _, ok := a.Answered(nonce); ok || a.Outstanding() || a.Asked() != 2*second {
		t.Errorf("after Began: got %+v, want no outstanding request and a start at 2s", a)
	}
}
