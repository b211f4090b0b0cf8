package faulttable_test

import table "github.com/berth/berth/internal/faulttable"

// This file has the schedules of package faultapp. TestModel_PredictsTheKnownBugs notices if they differ.

// life is the result of a survey.
type life struct {
	*store
	statements     map[table.Phase]int
	loadsInRequest bool
}

func survey(s *store) life {
	r, unwritten := newRunner(s, 0), newRunner(s, 0)
	creation := r.count(0, r.write)
	writing := r.count(0, r.write)
	reading := r.count(0, r.read)
	deactivation := r.count(0, func() { r.move(1) })
	activation := r.sent[1]
	takeover := activation + r.count(1, r.write)
	r.move(0)
	readLoad := r.count(0, r.read) - reading
	firstLoad := max(0, min(creation-writing, unwritten.count(0, unwritten.read)-reading, creation-1))
	return life{s, map[table.Phase]int{
		table.Write: writing, table.FirstWrite: creation - firstLoad, table.Load: takeover - writing, table.FirstLoad: firstLoad,
		table.ReadLoad: readLoad, table.Read: reading, table.Deactivation: deactivation,
	}, activation == 0}
}

// failsMove reports whether the experiment move finds harm. It has no row.
func (l life) failsMove() bool {
	r := newRunner(l.store, 0)
	r.write()
	r.read()
	for _, to := range []uint8{1, 0} {
		r.move(to)
		r.read()
		r.write()
		r.read()
	}
	return r.harmed
}

// cell is a row, applied to one statement.
type cell struct {
	*table.Row
	statement int // starts at 0
	gate      int // how many statements the new owner runs before it stops; 0 for no gate
	readsCopy bool
}

// fails reports whether any cell of a row finds harm.
func (l life) fails(row *table.Row) bool {
	gates := 0
	if row.HasGates() {
		gates = l.statements[table.Load]
	}
	if row.HasGates() && row.Phase == table.FirstWrite {
		gates = max(gates, l.statements[table.FirstLoad])
	}
	readsCopy := []bool{true}
	if l.statements[table.Read] > 0 {
		readsCopy = row.ReadsCopy()
	}
	for statement := range l.statements[row.Phase] {
		for gate := range gates + 1 {
			for _, reads := range readsCopy {
				if l.run(cell{row, statement, gate, reads}) {
					return true
				}
			}
		}
	}
	return false
}

// run reports whether a cell finds harm.
func (l life) run(c cell) bool {
	r := l.hold(c)
	t := r.heldBy(&r.fault)
	if t == nil {
		return false
	}
	if c.Fate == table.ResponseLost || c.Fate == table.ResponseLate {
		r.deliver(t)
	}
	if c.HasTakeover() {
		r.playTakeover(c)
	} else {
		l.playAtOwner(r, c)
	}
	r.writers = nil
	r.deliverOrphan()

	if c.readsCopy {
		r.read()
	}
	breaksSomething := c.Fate.BreaksConnection() || c.HasTakeover()
	if breaksSomething && l.statements[table.Deactivation] > 0 {
		r.crash() // a move would save the copy over a damaged row
	} else {
		r.move(r.nextInstance())
	}
	if r.acknowledged == 0 {
		r.write()
	}
	r.read()
	r.read() // the first may have failed, or shown a write that the second lacks
	return r.harmed
}

// hold brings a key to the cell's phase at instance 0, and holds the statement.
func (l life) hold(c cell) *runner {
	r, skip := newRunner(l.store, 0), c.statement
	switch c.Phase {
	case table.FirstLoad:
	case table.FirstWrite:
		skip += l.statements[table.FirstLoad]
	case table.Load:
		r = newRunner(l.store, 1)
		r.write()
	case table.ReadLoad:
		r.write()
		r.move(1)
		r.write()
	default:
		r.write()
	}
	r.fault = trap{[]uint8{0}, skip}
	if r.owner != 0 {
		r.move(0)
	}
	switch {
	case c.Phase == table.Read, c.Phase == table.ReadLoad:
		r.startRead()
	case c.Phase == table.Deactivation:
		r.startMove(1)
	case c.Phase != table.Load, l.loadsInRequest:
		r.startWrite()
	}
	r.settle()
	return r
}

func (r *runner) meetFate(c cell) {
	switch t := r.heldBy(&r.fault); {
	case c.Fate == table.LateBroken:
		r.abandon(t)
	case c.Fate.BreaksConnection():
		r.disconnect(t)
	}
	r.release(&r.fault)
}

// playTakeover assumes that the old owner's response gets out. Package faultapp repeats that race.
func (r *runner) playTakeover(c cell) {
	if c.gate > 0 {
		r.gate = trap{[]uint8{1, 2}, c.gate}
	}
	r.handOver(2)
	if c.Meanwhile == table.ReadTakeover {
		r.read()
	} else {
		r.startWrites(1, 2)
	}
	if r.heldBy(&r.gate) != nil && c.readsCopy {
		r.read()
	}
	r.meetFate(c)
	r.release(&r.gate)
	r.instances[0] = instance{} // it restarts
}

func (l life) playAtOwner(r *runner, c cell) {
	switch c.Meanwhile {
	case table.Nothing:
		r.meetFate(c)
	case table.WritesWait:
		r.startWrites(3, 1) // in place of six
		r.meetFate(c)
	case table.WritePasses:
		r.write()
		r.meetFate(c)
	case table.ReadWaits:
		r.read()
		r.meetFate(c)
		r.read()
		r.startWrites(1, 2)
	case table.WriteFollows:
		r.meetFate(c)
		r.write()
	case table.WritesFollow:
		r.meetFate(c)
		r.startWrites(1, 2)
	case table.Reload:
		r.meetFate(c)
		l.deliverAfterReload(r, c)
	default:
		panic("the model lacks the schedule of: " + c.String())
	}
}

func (l life) deliverAfterReload(r *runner, c cell) {
	skip := c.statement
	switch {
	case c.Phase == table.FirstWrite:
		skip += l.statements[table.FirstLoad]
	case l.statements[table.Read] > 0:
		skip += l.statements[table.Load]
	default:
		r.read() // it loads
	}
	r.gate = trap{[]uint8{0, 1, 2}, skip}
	r.write()
	r.deliverOrphan()
	r.release(&r.gate)
}
