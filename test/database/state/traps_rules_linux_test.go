package state

import (
	"encoding/json"
	"slices"
)

// These rows check the five rules of docs/fencing.md.

const (
	newerOwner     = "StateError: .*has a newer owner"
	databaseFailed = "StateError: the database has failed"
)

// Rule 1. Each caller gets the value after its own change.
func concurrentChanges(s *session) {
	const n = 20
	var calls []*call
	for i := range n {
		calls = append(calls, s.add(i))
	}
	var lengths []int
	for i, c := range calls {
		var got struct{ Items []int }
		if err := json.Unmarshal(c.wantSuccess(), &got); err != nil || got.Items[len(got.Items)-1] != i {
			s.t.Fatalf("got %v and %v, want a value that ends with %d", got, err, i)
		}
		lengths = append(lengths, len(got.Items))
	}
	slices.Sort(lengths)
	if len(slices.Compact(lengths)) != n {
		s.t.Errorf("the results have the lengths %v, want %d different ones", lengths, n)
	}
	s.under(2).do("count").wantValue(n)
}

// The calls that wait share one write, and a read overtakes none of them.
func orderOfCalls(s *session) {
	first, held := s.addAndHold("a")
	second, read, refused, third := s.add("b"), s.get(), s.do("refuse"), s.add("c")
	s.awaitQueued()
	held.deliver()

	first.wantItems("a")
	second.wantItems("a", "b")
	read.wantItems("a", "b")
	refused.wantError(".*sold out")
	third.wantItems("a", "b", "c")
	s.wantStored("a", "b", "c")
	if got := s.stored().version; got != 2 {
		s.t.Errorf("got %d writes, want 2", got)
	}
}

// A batch has one epoch, and the failure of an earlier epoch does not affect a later one.
func epochsInOneQueue(s *session) {
	first, held := s.addAndHold("a")
	newer, older, newerAgain := s.under(2).add("b"), s.add("lost"), s.under(2).add("c")
	s.awaitQueued()
	held.deliver()

	first.wantItems("a")
	newer.wantItems("a", "b")
	older.wantError(newerOwner)
	newerAgain.wantItems("a", "b", "c")
}

// Rule 2.
func keyComesBack(s *session) {
	s.add("a").wantItems("a")
	s.another("").under(2).add("b").wantItems("a", "b")
	s.under(3).get().wantItems("a", "b")
}

// Rule 2. The load must follow the claim.
func writeDuringClaim(s *session) {
	s.add("a").wantItems("a")
	next := s.another("").under(2)
	claim := next.hold("INSERT")
	read := next.get()
	claim.await()
	s.add("b").wantItems("a", "b")
	claim.deliver()
	read.wantItems("a", "b")
}

// Rule 2. A read claims a key too, even if it has no row.
func earlierOwnerClaims(s *session) {
	s.another("").under(2).get().wantItems()
	s.get().wantError(newerOwner)
	s.add("lost").wantError(newerOwner)
}

// Rule 2. The load may reach a replica, or follow a purge.
func missingClaim(s *session) {
	load := s.hold(`SELECT (CAST\()?epoch`)
	read := s.get()
	load.await()
	s.exec("DELETE FROM {table} WHERE identity = 'cart/1'")
	load.deliver()
	read.wantError("StateError: .*lacks the claim")
}

// Rule 3. The new owner has not written, so only the epoch differs.
func earlierOwnerWrites(s *session) {
	s.add("a").wantItems("a")
	s.another("").under(2).get().wantItems("a")
	s.add("lost").wantError(newerOwner)
	s.wantStored("a")
}

// Rules 3 and 5. Two workers have the same epoch, so only the version differs.
func secondWorker(s *session) {
	s.add("a").wantItems("a")
	s.another("").add("b").wantItems("a", "b")
	s.add("lost").wantError("StateError: .*one worker process")
	s.add("c").wantItems("a", "b", "c")
}

// Rule 3. Even a change that modifies nothing must stop a write that is still in flight.
func lateWrite(s *session) {
	s.add("a").wantItems("a")
	failed, held := s.addAndHold("late")
	s.cut()
	failed.wantError(databaseFailed)
	s.do("touch").wantItems("a")
	held.deliverLate()
	s.wantStored("a")
}

// Rule 5. The failed write is stored, so it must be neither repeated nor forgotten.
func lostResponse(s *session) {
	s.add("a").wantItems("a")
	failed, held := s.addAndHold("b")
	s.cut()
	failed.wantError(databaseFailed)
	held.deliverLate()
	s.get().wantItems("a", "b")
	s.add("c").wantItems("a", "b", "c")
}

// Rule 4. A read or a refusal that has seen an unstored change must fail with that change.
func failedBatch(s *session) {
	first, held := s.addAndHold("a")
	batch := []*call{s.add("lost"), s.get(), s.do("refuse")}
	s.awaitQueued()
	write := s.holdWrite("lost")
	held.deliver()
	first.wantItems("a")
	write.await()
	s.cut()

	for _, c := range batch {
		c.wantError(databaseFailed)
	}
	s.get().wantItems("a")
}

func deleteKeepsRow(s *session) {
	owner := s.under(2)
	owner.add("a").wantItems("a")
	owner.do("delete").wantSuccess()
	if got, want := s.stored(), (row{epoch: 2, version: 2}); got != want {
		s.t.Errorf("got the row %v, want %v", got, want)
	}
	owner.get().wantItems()
	s.another("").add("lost").wantError(newerOwner)
	s.under(3).add("b").wantItems("b")
}
