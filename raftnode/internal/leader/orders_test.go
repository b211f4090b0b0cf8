package leader

import (
	"maps"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

// confirm confirms the identities numbered from up to to.
func (s *state) confirm(d *Driver, from, to int) {
	s.doAll(to-from, func(i int) fsm.Body {
		e, _ := s.view.Lookup(id(from + i))
		return &fsm.Confirm{Identity: id(from + i), Incarnation: e.Owner, Epoch: e.Epoch}
	})
	s.feed(d)
}

func TestOverdue_TimeoutStartsWithActivation(t *testing.T) {
	const first = placement.ActivatingMax
	s, d := begun(t, func(s *state) { s.join("a") })
	s.doAll(first+1, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	s.feed(d)
	s.now = s.now.Add(activate - 1)
	s.confirm(d, 0, first) // only now does the member start the last one
	s.now = s.now.Add(activate - 1)
	if late := d.takeOverdue(s.now); len(late) != 0 {
		t.Fatalf("%v timed out before it had its full time", late[0].id)
	}
	s.now = s.now.Add(1)
	if late := d.takeOverdue(s.now); len(late) != 1 || late[0].id != id(first) || late[0].why != failureTimeout {
		t.Errorf("timed out: %v, want %v", late, id(first))
	}
}

// The same queue saturates a slow member and not a fast one.
func TestSaturated(t *testing.T) {
	for each, want := range map[time.Duration]Saturation{activate / 500: 0, activate / 18: Busy, activate / 5: Full} {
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
			t.Errorf("activations of %v: saturated with an empty queue: %v", each, got)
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

// A new leader learns a member's limits after it has queued the orders. An activation that the
// member starts out of order has its timeout from then on, and frees no slot when it ends.
func TestOverdue_LimitsAndOverflow(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) { inc = s.join("a") })
	s.doAll(5, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	s.feed(d)
	d.SetActivationLimits(inc, map[string]uint32{id(0).Kind: 1})
	s.now = s.now.Add(time.Second)
	for _, n := range []int{3, 4} {
		e, _ := s.view.Lookup(id(n))
		d.Overflowed(inc, id(n), e.Epoch)
	}
	d.Overflowed(inc, id(2), 1) // another epoch
	s.confirm(d, 4, 5)
	for _, want := range []map[placement.Identity]placement.Failure{
		{id(0): failureTimeout, id(1): failureNotAttempted, id(2): failureNotAttempted},
		{id(3): failureTimeout},
	} {
		got := map[placement.Identity]placement.Failure{}
		for _, late := range d.takeOverdue(s.now.Add(activate - time.Second)) {
			got[late.id] = late.why
		}
		if s.now = s.now.Add(time.Second); !maps.Equal(got, want) {
			t.Errorf("timed out: %v, want %v", got, want)
		}
	}
}
