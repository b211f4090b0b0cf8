package faulttable_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"unsafe"
)

// budget is what a search may still do. Any statement may also be late.
type budget struct {
	requests uint8 // without the write that a key starts with, and the final reads
	faults   uint8
	changes  uint8 // of the owner: a move and a return, or a move and a takeover
}

func (b budget) covers(other budget) bool {
	return b.requests >= other.requests && b.faults >= other.faults && b.changes >= other.changes
}

type state struct {
	system
	budget
}

// responseTrap holds a response during a search.
var responseTrap = &trap{}

// statementEvents has what may happen to a statement in flight.
var statementEvents = []struct {
	text        string
	faults      uint8
	needsNoLock bool // under a lock, the event allows no more than a late next statement does
	apply       func(s *state, t *task)
}{
	{"runs", 0, false, (*state).deliver},
	{"is discarded", 1, false, (*state).disconnect},
	{"outlives its connection", 1, false, (*state).abandon},
	{"loses its response", 1, false, func(s *state, t *task) {
		s.deliver(t)
		s.disconnect(t)
	}},
	{"runs, and its response is held", 1, true, func(s *state, t *task) {
		s.deliver(t)
		t.heldBy = responseTrap
	}},
}

// keyEvents has all other events.
var keyEvents = []struct {
	text       string
	isPossible func(s *state) bool
	apply      func(s *state)
}{
	{"the held response arrives", func(s *state) bool { return s.heldBy(responseTrap) != nil }, func(s *state) {
		s.heldBy(responseTrap).heldBy = nil
	}},
	{"the statement without a connection runs", func(s *state) bool { return s.orphan.verb != none }, (*state).deliverOrphan},
	{"a read starts", (*state).mayRequest, func(s *state) {
		s.requests--
		s.startRead()
	}},
	{"a write starts", (*state).mayRequest, func(s *state) {
		s.requests--
		s.startWrite()
	}},
	{"the key moves", func(s *state) bool { return s.changes > 0 && !s.ownerRuns(everywhere) }, func(s *state) {
		s.changes--
		s.startMove(1 - s.owner%2)
	}},
	{"another instance takes over", func(s *state) bool { return s.changes > 0 && s.owner == 0 }, func(s *state) {
		s.changes = 0
		s.handOver(2)
	}},
}

func (s *state) mayRequest() bool { return s.requests > 0 }

func (s *store) alwaysLocks() bool {
	return !s.has(noLock, everywhere) && !s.has(lockAfterLoad, everywhere)
}

// search tries all interleavings. It returns the events after which a read lacks a write or shows it
// twice, or nil if the store is harmless.
func search(s *store) []string {
	written, moved := newRunner(s, 0), newRunner(s, 1)
	written.write()
	moved.write()
	moved.startMove(0)
	full := budget{requests: 3, faults: 1, changes: 2}
	afterMove := full
	afterMove.changes--
	x := &searcher{seed: maphash.MakeSeed(), visited: map[uint64]budget{}}
	for _, start := range []struct {
		text string
		state
	}{
		{"the key is new", state{newSystem(s, 0), full}},
		{"the key has a write", state{written.system, full}},
		{"the key has a write, and moves", state{moved.system, afterMove}},
	} {
		if story := x.visit(&start.state); story != nil {
			return slices.Insert(story, 0, start.text)
		}
	}
	return nil
}

type searcher struct {
	seed    maphash.Seed
	visited map[uint64]budget
}

func (x *searcher) visit(s *state) (story []string) {
	s.run()
	s.shown &^= s.acknowledged // these states have the same future
	// maphash.Comparable would double the time of the test. Padding can only cause a second visit.
	hash := maphash.Bytes(x.seed, unsafe.Slice((*byte)(unsafe.Pointer(&s.world)), unsafe.Sizeof(s.world)))
	if had, ok := x.visited[hash]; ok && had.covers(s.budget) {
		return nil
	}
	x.visited[hash] = s.budget
	if end := s.findHarm(); end != "" {
		return []string{end}
	}

	next := new(state)
	for i, t := range s.running() {
		for _, e := range statementEvents {
			if !t.awaitsDatabase() || e.faults > s.faults || (e.needsNoLock && s.alwaysLocks()) {
				continue
			}
			*next = *s
			next.faults -= e.faults
			e.apply(next, &next.tasks[i])
			if story := x.visit(next); story != nil {
				text := fmt.Sprintf("the %s of %s under epoch %d %s", verbNames[t.sent.verb], codeNames[t.kind], t.epoch, e.text)
				return slices.Insert(story, 0, text)
			}
		}
	}
	for _, e := range keyEvents {
		if !e.isPossible(s) {
			continue
		}
		*next = *s
		e.apply(next)
		if story := x.visit(next); story != nil {
			return slices.Insert(story, 0, e.text)
		}
	}
	return nil
}

// findHarm says which read is wrong. Once the key is idle, it also tries a read of the copy, and of the row.
func (s *state) findHarm() string {
	if s.harmed {
		return "that read is wrong"
	}
	if s.taskCount > 0 || s.orphan.verb != none {
		return ""
	}
	r := runner{system: s.system}
	if r.read(); r.harmed {
		return "the owner's copy is wrong"
	}
	r.system = s.system
	r.crash()
	if r.read(); r.harmed {
		return "the row is wrong"
	}
	return ""
}
