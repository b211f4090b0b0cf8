package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/cputime"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
)

// doAll applies n commands in full batches.
func (s *state) doAll(n int, body func(i int) fsm.Body) {
	s.t.Helper()
	var commands [][]byte
	for i := range n {
		c, err := fsm.Encode(fsm.Command{Body: body(i)})
		if err != nil {
			s.t.Fatal(err)
		}
		commands = append(commands, c)
	}
	for part := range slices.Chunk(commands, placement.BatchCommandsMax) {
		for _, r := range s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, part)).Results {
			if !r.Verdict.OK() {
				s.t.Fatalf("got %v, want success", r.Verdict)
			}
		}
	}
}

// A reconnecting member may have more pending orders than its queue normally holds.
func TestAttach_MoreOrdersThanLimit(t *testing.T) {
	var inc placement.Incarnation
	s, d := begun(t, func(s *state) {
		inc = s.join("a")
		s.doAll(orders.QueueMax+1, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
	})
	session, err := d.Attach(inc)
	if err != nil {
		t.Fatal(err)
	}
	s.do(&fsm.Place{Identity: id(orders.QueueMax + 1)}) // before it has taken the others
	s.feed(d)
	if list, err := session.Next(t.Context()); err != nil || len(list) != orders.QueueMax+2 {
		t.Errorf("%d orders, %v; want %d", len(list), err, orders.QueueMax+2)
	}
}

// After a total outage, the leases of all members expire together.
func TestExpiry_SplitIntoBatches(t *testing.T) {
	const members = placement.BatchCommandsMax + 1
	s, d := begun(t, func(s *state) {
		s.doAll(members, func(i int) fsm.Body {
			return &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "a:1", Kinds: []string{"file"}}}
		})
	})
	s.now = s.now.Add(full)
	for range 2 {
		due := d.takeExpired(s.now)
		if len(due) == 0 || len(due) > placement.BatchCommandsMax {
			t.Fatalf("got %d expiries in one batch, want 1 to BatchCommandsMax", len(due))
		}
		d.expire(t.Context(), due)
		s.feed(d)
	}
	for m := range s.view.Members() {
		if m.State.Alive() {
			t.Fatalf("%s is alive, want it expired", m.ID)
		}
	}
}

// A rack of members ends while other members have many pending placements. No lease is renewed
// until those ends are handled, so their cost must not grow with the pending placements.
func TestMemberEnd_IndependentOfOtherOrders(t *testing.T) {
	changes := make([]fsm.Change, 2000)
	for i := range changes {
		changes[i] = fsm.Change{Type: fsm.MemberEnded, Member: &placement.Member{Incarnation: placement.Incarnation(1<<40 + i)}}
	}
	took := func(pending int) time.Duration {
		_, d := begun(t, func(s *state) {
			s.join("a")
			s.doAll(pending, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
		})
		return cputime.Least(5, func() {
			d.applyChanges(changes)
		})
	}
	if none, many := took(0), took(10_000); many > 50*none {
		t.Errorf("%d ends take %v alone and %v with 10,000 other orders, want at most 50 times as long", len(changes), none, many)
	}
}

// After a leader change, all members reconnect together. The cost of each Attach must not grow with
// the orders of other members.
func TestAttach_IndependentOfOtherOrders(t *testing.T) {
	took := func(pending int) time.Duration {
		var inc placement.Incarnation
		_, d := begun(t, func(s *state) {
			s.join("a")
			s.doAll(pending, func(i int) fsm.Body { return &fsm.Place{Identity: id(i)} })
			inc = s.join("b")
		})
		return cputime.Least(100, func() {
			if _, err := d.Attach(inc); err != nil {
				t.Fatal(err)
			}
		})
	}
	if none, many := took(0), took(20_000); many > 50*none {
		t.Errorf("Attach takes %v alone and %v with 20,000 other orders, want at most 50 times as long", none, many)
	}
}
