package checktest

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// member is a simulated member that hosts the kind "cart".
type member struct {
	*world
	name  string
	inc   placement.Incarnation
	alive bool
	holds map[placement.Identity]*activation
}

// activation is an identity that a member currently owns.
type activation struct {
	epoch placement.Epoch
	since int64
}

func (w *world) join(name string) {
	r := w.commit(&fsm.Join{Member: placement.Member{
		ID: placement.MemberID(name), Address: name + ":1", Kinds: []string{"cart"}, Weight: 100,
	}}, snapshot.RequestID{})
	m := &member{world: w, name: name, inc: r.Incarnation, alive: true, holds: map[placement.Identity]*activation{}}
	for i, old := range w.members {
		if old.name == name {
			w.members[i] = m
			return
		}
	}
	w.members = append(w.members, m)
}

// memberByIncarnation returns the live member with that incarnation, or nil.
func (w *world) memberByIncarnation(inc placement.Incarnation) *member {
	for _, m := range w.members {
		if m.inc == inc && m.alive {
			return m
		}
	}
	return nil
}

// activate confirms a placement and starts its activation.
func (m *member) activate(id placement.Identity, epoch placement.Epoch) {
	if !m.alive {
		return
	}
	r := m.commit(&fsm.Confirm{Identity: id, Incarnation: m.inc, Epoch: epoch}, snapshot.RequestID{})
	if r.Verdict == placement.Done {
		m.holds[id] = &activation{epoch: epoch, since: m.now + 1}
		m.after(m.jitter(100*us), func() { m.act(id, epoch) })
	}
}

// act writes to the identity's resource if the activation is still running.
func (m *member) act(id placement.Identity, epoch placement.Epoch) {
	if h := m.holds[id]; m.alive && h != nil && h.epoch == epoch {
		m.record(history.Event{Write: &history.Write{Resource: id.String(), Writer: m.name, Token: uint64(epoch), Accepted: true}})
	}
}

// stop ends an activation and releases its placement.
func (m *member) stop(id placement.Identity, epoch placement.Epoch) {
	h := m.holds[id]
	if !m.alive || h == nil || h.epoch != epoch {
		return
	}
	m.recordHold(id, h, history.Released)
	m.after(m.jitter(50*us), func() {
		if m.alive {
			m.commit(&fsm.Release{Identity: id, Incarnation: m.inc, Epoch: epoch}, snapshot.RequestID{})
		}
	})
}

// recordHold ends an activation and records its hold.
func (m *member) recordHold(id placement.Identity, h *activation, why string) {
	delete(m.holds, id)
	m.record(history.Event{Hold: &history.Hold{
		Identity: id.String(), Member: m.name, Incarnation: uint64(m.inc), Epoch: uint64(h.epoch),
		From: h.since, To: max(h.since, m.now), Ended: why != "", Why: why,
	}})
}

// kill stops the nth member abruptly. The member rejoins after its lease has expired.
func (w *world) kill(n int) {
	m := w.members[n]
	w.record(history.Event{Fault: &history.Fault{Fault: uint64(n + 1), Kind: "kill", Targets: []string{m.name}}})
	w.record(history.Event{Process: &history.Process{Name: m.name, Kind: "member", What: history.ProcessKill}})
	for i := range w.Identities {
		if h := m.holds[identity(i)]; h != nil {
			m.recordHold(identity(i), h, "")
		}
	}
	m.alive = false
	w.after(w.jitter(5*ms), func() {
		w.commit(&fsm.Expire{Incarnation: m.inc}, snapshot.RequestID{})
		w.join(m.name)
		w.record(history.Event{Fault: &history.Fault{Fault: uint64(n + 1), Kind: "kill", Targets: []string{m.name}, Ends: true}})
	})
}
