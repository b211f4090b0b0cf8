package faulttable_test

import "slices"

// A set has a bit for each write.
type set uint16

// A list is the value of the key.
type list struct {
	items   set
	doubled bool
}

func (l list) plus(item set) list { return list{l.items | item, l.doubled || l.items&item != 0} }

// A record is the key's row, or a copy of it.
type record struct {
	list
	epoch, version uint8
	exists         bool // in a copy, the load has found a row
}

// instance is the memory of a process. A copy that was dropped keeps its content.
type instance struct {
	copy              record
	cache             list
	hasCopy, hasCache bool
	failedEpoch       uint8
}

// world is the state of one key. It has no slice or map, so that a search can copy and recognize it.
type world struct {
	row       record
	instances [3]instance
	tasks     [6]task // in the order of their arrival
	taskCount uint8
	orphan    statement // has outlived its connection

	owner, epoch uint8
	moving       bool
	target       uint8 // of the move

	// These are what the clients have seen.
	writes              uint8
	acknowledged, shown set
	harmed              bool
}

// A system is a world with the code of its service. The methods in this file are berth and the clients.
type system struct {
	world
	*store
}

func newSystem(s *store, owner uint8) system {
	w := system{store: s}
	w.handOver(owner)
	return w
}

func (w *system) running() []task { return w.tasks[:w.taskCount] }

func (w *system) spawn(t task) {
	w.tasks[w.taskCount] = t
	w.taskCount++
	w.run()
}

// startWrite returns the item that the write adds.
func (w *system) startWrite() (item set) {
	item = 1 << w.writes
	w.writes++
	w.spawn(task{kind: write, item: item})
	return item
}

func (w *system) startRead() { w.spawn(task{kind: read, required: w.acknowledged | w.shown}) }

// judge applies the rules of package appcheck to the response of a read.
func (w *system) judge(t *task, got list) {
	w.harmed = w.harmed || got.doubled || t.required&^got.items != 0
	w.shown |= got.items
}

// startMove hands the key over once the owner has finished its requests and its hook.
func (w *system) startMove(to uint8) {
	w.moving, w.target = true, to
	w.run()
}

// handOver waits for nothing. Without a move before it, it is a takeover.
func (w *system) handOver(to uint8) {
	w.owner, w.epoch = to, w.epoch+1
	w.moving, w.target = false, 0
	if w.has(hooks, everywhere) {
		w.spawn(task{kind: activate, step: entering, instance: to, epoch: w.epoch})
	}
	w.run()
}

func (w *system) nextInstance() uint8 { return (w.owner + 1) % 3 }

// crash kills all instances.
func (w *system) crash() {
	clear(w.instances[:])
	clear(w.tasks[:])
	w.taskCount = 0
	w.handOver(w.nextInstance())
}

// ownerRuns reports whether berth waits for such a task of the owner.
func (w *system) ownerRuns(kind code) bool {
	return slices.ContainsFunc(w.running(), func(t task) bool { return t.kind&kind != 0 && t.epoch == w.epoch && !t.responded })
}

// run lets all tasks proceed until each waits for the database, for a lock or for berth.
func (w *system) run() {
	for i := range w.running() {
		t := &w.tasks[i]
		for t.canProceed() && w.advance(t) {
		}
		if t.step == done {
			w.finish(i)
			return
		}
	}
	switch {
	case !w.moving || w.ownerRuns(everywhere):
	case w.has(hooks, everywhere):
		w.spawn(task{kind: deactivate, step: entering, instance: w.owner, epoch: w.epoch})
	default:
		w.handOver(w.target)
	}
}

// finish removes a task, and continues the others.
func (w *system) finish(i int) {
	t := w.tasks[i]
	w.taskCount = uint8(len(slices.Delete(w.running(), i, i+1)))
	switch ofOwner := t.epoch == w.epoch; {
	case ofOwner && t.kind == deactivate:
		w.handOver(w.target)
	case ofOwner && t.kind == activate && !t.responded:
		w.handOver(w.nextInstance())
	default:
		w.run()
	}
}
