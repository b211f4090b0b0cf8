package api

import (
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// stepped is a state machine with one member, which a test drives command by command.
type stepped struct {
	*fsm.Machine
	t              *testing.T
	ring           events.Ring
	id             placement.Identity
	member         placement.Incarnation
	index, barrier uint64
}

func newStepped(t *testing.T) *stepped {
	m := &stepped{Machine: fsm.New(snapshot.Empty()), t: t, id: placement.Identity{Kind: "cart", Key: "1"}, index: 1}
	if _, err := m.Apply(1, 1, fsm.EncodeStart(fsm.Start{ClusterID: "C", Seed: 1})); err != nil {
		t.Fatal(err)
	}
	m.Observed = true
	m.ring.Begin(m.Publish())
	m.member = m.do(fsm.Command{Body: &fsm.Join{Member: placement.Member{ID: "m", Address: "h:1", Kinds: []string{"cart"}}}}).Incarnation
	return m
}

func (m *stepped) do(c fsm.Command) fsm.Result {
	m.t.Helper()
	b, err := fsm.Encode(c)
	if err != nil {
		m.t.Fatal(err)
	}
	m.index++
	out, err := m.Apply(m.index, 1, fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: m.barrier}, [][]byte{b}))
	if err != nil {
		m.t.Fatal(err)
	}
	m.ring.Add([]*fsm.Output{out}, m.Publish())
	return out.Results[0]
}

// take applies the command of an attempt and hands it the result.
func (m *stepped) take(p *placeOp) {
	m.t.Helper()
	if err := p.handleResult(m.do(p.command), nil); err != nil {
		m.t.Fatal(err)
	}
}

// A call's placement fails, and its first attempt stalls before it places the identity again.
// Meanwhile the second attempt succeeds, with its own placement or another caller's, and that
// placement is removed. The first attempt must not bring it back.
func TestPlace_StalledAttemptKeepsRemoval(t *testing.T) {
	for name, others := range map[string]bool{"its own": false, "somebody else's": true} {
		m := newStepped(t)
		call := fsm.Command{Request: snapshot.RequestID{1}, Since: 2, Body: &fsm.Place{Identity: m.id}}
		first, second := &placeOp{id: m.id, command: call}, &placeOp{id: m.id, command: call}
		second.command.Again = true
		m.take(first)
		m.take(second)
		m.do(fsm.Command{Body: &fsm.Evict{Identity: m.id}})
		if others {
			other := m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}})
			settled := placement.Entry{Phase: placement.Settled, Epoch: other.Entry.Epoch}
			if second.next(settled, m.index, &m.ring) != stepPropose {
				t.Errorf("%s: the retry does not propose again", name)
			}
			if second.next(placement.Entry{Phase: placement.Settled, Epoch: settled.Epoch + 2}, m.index, fakeHistory{lived: true}) != stepRespond {
				t.Errorf("%s: the retry does not respond although its placement was settled", name)
			}
		}
		second.renew()
		m.take(second)
		m.do(fsm.Command{Body: &fsm.Confirm{Identity: m.id, Incarnation: m.member, Epoch: second.epoch}})
		m.do(fsm.Command{Body: &fsm.Release{Identity: m.id, Incarnation: m.member, Epoch: second.epoch}})
		m.barrier = m.index
		first.renew()
		m.take(first)
		if e, _ := m.Publish().Lookup(m.id); e.Phase != placement.Absent || !first.state.isReplayed() {
			t.Errorf("%s: it is %v under epoch %d, and the first attempt has an answer that was remembered: %t", name, e.Phase, e.Epoch, first.state.isReplayed())
		}
	}
}

// The second attempt of a call waits for a removal and then places the identity, but its response
// is lost. The third attempt must report that the call created the placement.
func TestPlace_RetryAfterRemovalReportsCreated(t *testing.T) {
	m := newStepped(t)
	id, inc, do, take := m.id, m.member, m.do, m.take
	old := do(fsm.Command{Body: &fsm.Place{Identity: id}}).Entry.Epoch
	do(fsm.Command{Body: &fsm.Confirm{Identity: id, Incarnation: inc, Epoch: old}})
	do(fsm.Command{Body: &fsm.Release{Identity: id, Incarnation: inc, Epoch: old}})
	again := fsm.Command{Request: snapshot.RequestID{1}, Since: 2, Again: true, Body: &fsm.Place{Identity: id}}
	second, third := &placeOp{id: id, command: again}, &placeOp{id: id, command: again}
	take(second)
	m.barrier = m.index
	second.renew() // as happens once the removal is complete
	take(second)
	do(fsm.Command{Body: &fsm.Confirm{Identity: id, Incarnation: inc, Epoch: second.epoch}})
	take(third)
	if e, _ := m.Publish().Lookup(id); third.next(e, m.index, &m.ring) != stepPropose {
		t.Fatal("the third attempt does not propose again after a replayed result")
	}
	third.renew()
	take(third)
	e, _ := m.Publish().Lookup(id)
	third.next(e, m.index, &m.ring)
	if !second.created(e) || !third.created(e) {
		t.Errorf("epoch %d was made by the call; its second attempt says created: %t, and the third, whose answer arrives, %t", e.Epoch, second.created(e), third.created(e))
	}
}

// A Move finds the identity absent and stalls before it proposes its Place. Meanwhile another
// caller places the identity, and that placement is removed. The Move must not bring it back.
func TestMove_StalledCallKeepsRemoval(t *testing.T) {
	complete := func(m *stepped) {
		m.barrier = m.index
		m.do(fsm.Command{Body: &fsm.Drain{Incarnation: m.member, Off: true}}) // any entry carries the barrier
	}
	owned := func(m *stepped) {
		e := m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}}).Entry
		m.do(fsm.Command{Body: &fsm.Confirm{Identity: m.id, Incarnation: e.Owner, Epoch: e.Epoch}})
		m.do(fsm.Command{Body: &fsm.Evict{Identity: m.id}})
		m.do(fsm.Command{Body: &fsm.Release{Identity: m.id, Incarnation: e.Owner, Epoch: e.Epoch}})
		complete(m)
	}
	placed := func(m *stepped, x *moveOp) {
		x.command.Body = x.placeCommand()
		m.take(&x.placeOp)
	}
	found := func(m *stepped, x *moveOp) {
		m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}})
		placed(m, x)
	}
	dies := func(m *stepped, x *moveOp) {
		m.do(fsm.Command{Body: &fsm.Expire{Incarnation: m.Publish().Roster.Find(x.to).Incarnation}})
		complete(m)
	}
	for name, before := range map[string][]func(*stepped, *moveOp){
		"the owner has let go":                   nil,
		"what it has placed was never confirmed": {placed, dies},
		"what it has found was never confirmed":  {found, dies},
	} {
		m := newStepped(t)
		e := m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}}).Entry
		m.do(fsm.Command{Body: &fsm.Confirm{Identity: m.id, Incarnation: e.Owner, Epoch: e.Epoch}})
		m.do(fsm.Command{Body: &fsm.Join{Member: placement.Member{ID: "n", Address: "h:2", Kinds: []string{"cart"}}}})
		m.do(fsm.Command{Body: &fsm.Move{Identity: m.id, To: "n"}})
		m.do(fsm.Command{Body: &fsm.Release{Identity: m.id, Incarnation: e.Owner, Epoch: e.Epoch}})
		complete(m)
		x := &moveOp{placeOp: placeOp{id: m.id}, to: "n"}
		for _, f := range before {
			f(m, x)
		}
		if e, _ := m.Publish().Lookup(m.id); e.Phase != placement.Absent {
			t.Fatalf("%s: got phase %v before the late Place, want absent", name, e.Phase)
		}
		late := x.placeCommand()
		owned(m)
		m.do(fsm.Command{Body: late})
		if e, _ := m.Publish().Lookup(m.id); e.Phase != placement.Absent {
			t.Errorf("%s: got phase %v after the late Place, want absent", name, e.Phase)
		}
	}
}
