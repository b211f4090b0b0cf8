package api

import (
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/events"
	"github.com/berth/berth/snapshot"
)

// stepped is a state machine with one member, which a test gives one command after the other.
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

// take carries out the command of an attempt, and gives it the result.
func (m *stepped) take(p *placing) {
	m.t.Helper()
	if err := p.take(m.do(p.command), nil); err != nil {
		m.t.Fatal(err)
	}
}

// What a call has placed comes to nothing, and its first attempt stands still before it places the identity again. Meanwhile the second attempt is answered, with a
// placement of its own or with somebody else's, and that is removed. It stays so.
func TestPlacing_AttemptStandsStillBeforeItPlacesAgain_RemovedStaysRemoved(t *testing.T) {
	for name, others := range map[string]bool{"its own": false, "somebody else's": true} {
		m := newStepped(t)
		call := fsm.Command{Request: snapshot.RequestID{1}, Since: 2, Body: &fsm.Place{Identity: m.id}}
		first, second := &placing{id: m.id, command: call}, &placing{id: m.id, command: call}
		second.command.Again = true
		m.take(first)
		m.take(second)
		m.do(fsm.Command{Body: &fsm.Evict{Identity: m.id}})
		if others {
			m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}})
			if !second.overtaken(m.Publish(), m.ring.Lived) {
				t.Errorf("%s: it is answered at once", name)
			}
			if second.overtaken(m.Publish(), func(placement.Identity, placement.Epoch, uint64) bool { return true }) {
				t.Errorf("%s: it would ask again when what the call has placed was settled", name)
			}
		}
		second.renew()
		m.take(second)
		m.do(fsm.Command{Body: &fsm.Confirm{Identity: m.id, Incarnation: m.member, Epoch: second.epoch}})
		m.do(fsm.Command{Body: &fsm.Release{Identity: m.id, Incarnation: m.member, Epoch: second.epoch}})
		m.barrier = m.index
		first.renew()
		m.take(first)
		if e, _ := m.Publish().Lookup(m.id); e.Phase != placement.Absent || !first.old {
			t.Errorf("%s: it is %v under epoch %d, and the first attempt has an answer that was remembered: %t", name, e.Phase, e.Epoch, first.old)
		}
	}
}

// A removal is in the way of the second attempt of a call. It waits for that, makes the placement, and its answer is lost. The third one is answered.
func TestPlacing_RemovalWasInTheWayOfALaterAttempt_NextOneSaysCreated(t *testing.T) {
	m := newStepped(t)
	id, inc, do, take := m.id, m.member, m.do, m.take
	old := do(fsm.Command{Body: &fsm.Place{Identity: id}}).Entry.Epoch
	do(fsm.Command{Body: &fsm.Confirm{Identity: id, Incarnation: inc, Epoch: old}})
	do(fsm.Command{Body: &fsm.Release{Identity: id, Incarnation: inc, Epoch: old}})
	again := fsm.Command{Request: snapshot.RequestID{1}, Since: 2, Again: true, Body: &fsm.Place{Identity: id}}
	second, third := &placing{id: id, command: again}, &placing{id: id, command: again}
	take(second)
	m.barrier = m.index
	second.renew() // as restart does when the removal is complete
	take(second)
	do(fsm.Command{Body: &fsm.Confirm{Identity: id, Incarnation: inc, Epoch: second.epoch}})
	take(third)
	if !third.unsure() {
		t.Fatal("it believes the answer that is remembered")
	}
	third.renew()
	take(third)
	e, _ := m.Publish().Lookup(id)
	third.follow(e, func(_, _ placement.Epoch) bool { return false })
	if !second.made(e) || !third.made(e) {
		t.Errorf("epoch %d was made by the call; its second attempt says created: %t, and the third, whose answer arrives, %t", e.Epoch, second.made(e), third.made(e))
	}
}

// A Move has made the placement that ends the move, or found it, and stands still. When it looks again the identity is absent. It places it again only when
// nobody has owned it since.
func TestMoving_StandsStill_RemovedStaysRemoved(t *testing.T) {
	owned := func(m *stepped) {
		epoch := m.do(fsm.Command{Body: &fsm.Place{Identity: m.id}}).Entry.Epoch
		m.do(fsm.Command{Body: &fsm.Confirm{Identity: m.id, Incarnation: m.member, Epoch: epoch}})
		m.do(fsm.Command{Body: &fsm.Release{Identity: m.id, Incarnation: m.member, Epoch: epoch}})
		m.barrier = m.index
		m.do(fsm.Command{Body: &fsm.Drain{Incarnation: m.member, Off: true}}) // any entry brings the barrier
	}
	failed := func(m *stepped) {
		e, _ := m.Publish().Lookup(m.id)
		m.do(fsm.Command{Body: &fsm.Fail{Identity: m.id, Epoch: e.Epoch}})
		m.do(fsm.Command{Body: &fsm.Unblock{Subject: snapshot.Subject{Identity: m.id}}}) // it may count as a crash
	}
	evicted := func(m *stepped) { m.do(fsm.Command{Body: &fsm.Evict{Identity: m.id}}) }
	for name, tt := range map[string]struct {
		meanwhile []func(*stepped)
		again     bool
	}{
		"it is not confirmed":                  {[]func(*stepped){failed}, true},
		"it is removed before it is confirmed": {[]func(*stepped){evicted}, false},
		"it is confirmed and removed":          {[]func(*stepped){owned}, false},
		"another one is confirmed and removed": {[]func(*stepped){failed, owned}, false},
	} {
		for _, found := range []bool{false, true} {
			m := newStepped(t)
			owned(m) // before the move
			x := &moving{placing: placing{id: m.id, command: fsm.Command{Body: &fsm.Place{Identity: m.id}}}}
			if found {
				m.do(x.command)
			}
			m.take(&x.placing)
			for _, f := range tt.meanwhile {
				f(m)
			}
			v := m.Publish()
			if e, _ := v.Lookup(m.id); e.Phase != placement.Absent || x.cameToNothing(v, &m.ring) != tt.again {
				t.Errorf("%s, found %t: it is %v, and placed again: %t", name, found, e.Phase, x.cameToNothing(v, &m.ring))
			}
		}
	}
}
