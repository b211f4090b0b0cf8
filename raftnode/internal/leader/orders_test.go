package leader

import (
	"maps"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
)

// confirm confirms the identities numbered from up to to.
func (s *state) confirm(d *Driver, from, to int) {
	s.doAll(to-from, func(i int) fsm.Body {
		e, _ := s.view.Lookup(id(from + i))
		return &fsm.Confirm{Identity: id(from + i), Incarnation: e.Owner, Epoch: e.Epoch}
	})
	s.feed(d)
}

// overdueAt returns the failures that are due at a time after the start of the tenure.
func (s *state) overdueAt(d *Driver, after time.Duration) map[placement.Identity]placement.Failure {
	s.now = d.startedAt.Add(after)
	got := map[placement.Identity]placement.Failure{}
	for _, late := range d.takeOverdue(s.now) {
		got[late.id] = late.why
	}
	return got
}

type failures = map[placement.Identity]placement.Failure

// A new leader learns about a member's queues after it has made the orders. Only what the member
// has reported as started can time out as a crash, even if the member seems to have free slots.
func TestOverdue_ReportedStarts(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	s.doAll(3, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	s.feed(d)
	d.DescribeQueues(inc, map[string]uint32{id(0).Kind: 2}, true)
	if _, err := d.Attach(inc); err != nil {
		t.Fatal(err)
	}
	e, _ := s.view.Lookup(id(2))
	for range 2 { // a repeated report does not restart the timeout
		s.now = s.now.Add(time.Second)
		d.Started(inc, id(2), e.Epoch)
	}
	d.Started(inc, id(1), 1) // another epoch
	if _, err := d.Keepalive(t.Context(), inc); err != nil {
		t.Fatal(err)
	}
	for i, want := range []failures{{id(0): failureNotAttempted, id(1): failureNotAttempted}, {id(2): failureTimeout}} {
		if got := s.overdueAt(d, activate+time.Duration(i)*time.Second); !maps.Equal(got, want) {
			t.Errorf("after %ds more: got %v, want %v", i, got, want)
		}
	}
}

// If a member does not report starts, an activation that had to wait gets up to twice the timeout.
func TestOverdue_UnreportedStarts(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	d.DescribeQueues(inc, map[string]uint32{id(0).Kind: 2}, false)
	s.doAll(4, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	s.feed(d)
	s.now = s.now.Add(activate - 1)
	s.confirm(d, 0, 1)
	if got, want := s.overdueAt(d, 2*activate-2), (failures{id(1): failureTimeout}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	s.confirm(d, 2, 3)
	if got, want := s.overdueAt(d, 2*activate), (failures{id(3): failureNotAttempted}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The same queue saturates a slow member and not a fast one.
func TestSaturated(t *testing.T) {
	for each, want := range map[time.Duration]orders.Saturation{activate / 500: 0, activate / 18: orders.Busy, activate / 5: orders.Full} {
		var inc placement.Incarnation
		s, d := begun(t, func(s *state) { inc = s.join("a") })
		const n = 10 * placement.ActivatingMax
		s.doAll(n, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
		s.feed(d)
		s.now = s.now.Add(each)
		s.confirm(d, 0, placement.ActivatingMax)
		s.now = s.now.Add(clockTick)
		d.updateBacklogs(s.now)
		if got := d.Backlogs(id(0).Kind)[inc].Saturation(); got != want || len(d.Backlogs("other")) != 0 {
			t.Errorf("activations of %v: saturation %d, want %d; for another kind: %v", each, got, want, d.Backlogs("other"))
		}
		s.confirm(d, placement.ActivatingMax, n)
		d.updateBacklogs(s.now)
		if got := d.Backlogs(id(0).Kind); len(got) != 0 {
			t.Errorf("activations of %v: got backlogs %v with an empty queue, want none", each, got)
		}
	}
}

// The window doubles in each step for a member that releases promptly.
func TestDrain_WindowGrows(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		inc = s.join("a")
		s.settle(0, 15*drainWindow)
	})
	s.do(&fsm.Drain{Incarnation: inc})
	s.feed(d)
	for want := drainWindow; want <= 8*drainWindow; want *= 2 {
		s.step(d)
		var releases []fsm.Body
		for p := range s.view.Open() {
			releases = append(releases, &fsm.Release{Identity: p.Identity, Incarnation: inc, Epoch: p.Entry.Epoch})
		}
		if len(releases) != want {
			t.Fatalf("asked to stop %d, want %d", len(releases), want)
		}
		s.doAll(want, func(i int) fsm.Body { return releases[i] })
		s.feed(d)
	}
}
