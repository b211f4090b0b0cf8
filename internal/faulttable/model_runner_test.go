package faulttable_test

import "slices"

// runner has the steps of package faultapp. Whatever it does not hold runs in turns, in the order of arrival.
type runner struct {
	system
	fault, gate trap
	writers     []writer
	sent        [3]int // how many statements each instance has sent
}

// A trap holds one statement of some instances, after it has let others pass.
type trap struct {
	instances []uint8
	skip      int
}

func (p *trap) catches(t *task) bool {
	if !slices.Contains(p.instances, t.instance) {
		return false
	}
	p.skip--
	return p.skip == -1
}

// A writer repeats each write, with a new item, until it is acknowledged.
type writer struct {
	missing, tries int
	item           set // of the write in flight
}

func newRunner(s *store, owner uint8) *runner { return &runner{system: newSystem(s, owner)} }

// heldBy returns nil if the trap is empty.
func (w *system) heldBy(p *trap) *task {
	if i := slices.IndexFunc(w.running(), func(t task) bool { return t.heldBy == p }); i >= 0 {
		return &w.tasks[i]
	}
	return nil
}

// settle runs until all that is left is held, or waits for something that is.
func (r *runner) settle() {
	for r.forwardStatements() || r.continueWriters() {
	}
}

func (r *runner) forwardStatements() (progress bool) {
	r.run()
	for i := range r.running() {
		t := &r.tasks[i]
		if !t.awaitsDatabase() || t.heldBy != nil {
			continue
		}
		progress = true
		r.sent[t.instance]++
		switch {
		case r.fault.catches(t):
			t.heldBy = &r.fault
		case r.gate.catches(t):
			t.heldBy = &r.gate
		default:
			r.deliver(t)
		}
	}
	return progress
}

func (r *runner) continueWriters() (progress bool) {
	const triesMax, tasksMax = 4, 4
	for i := range r.writers {
		w := &r.writers[i]
		if w.item != 0 && slices.ContainsFunc(r.running(), func(t task) bool { return t.item == w.item && !t.responded }) {
			continue
		}
		if r.acknowledged&w.item != 0 {
			w.missing--
		}
		w.item = 0
		if w.missing > 0 && w.tries < triesMax && r.taskCount < tasksMax {
			w.tries++
			w.item, progress = r.startWrite(), true
		}
	}
	return progress
}

// startWrites starts some writers, each with n writes in a row.
func (r *runner) startWrites(writers, n int) {
	r.writers = append(r.writers, slices.Repeat([]writer{{missing: n}}, writers)...)
	r.settle()
}

func (r *runner) write() {
	r.startWrites(1, 1)
	r.writers = nil
}

func (r *runner) read() {
	r.startRead()
	r.settle()
}

func (r *runner) move(to uint8) {
	r.startMove(to)
	r.settle()
}

func (r *runner) release(p *trap) {
	p.instances = nil
	if t := r.heldBy(p); t != nil {
		t.heldBy = nil
		if t.awaitsDatabase() {
			r.deliver(t)
		}
	}
	r.settle()
}

// count returns how many statements an instance sends during some steps.
func (r *runner) count(instance uint8, steps func()) int {
	before := r.sent[instance]
	steps()
	return r.sent[instance] - before
}
