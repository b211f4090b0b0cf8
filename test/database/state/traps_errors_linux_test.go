package state

// These rows check that an error leads to its cause, and reports whether its change may be stored.

const keyHasMoved = newerOwner + ".*he key has (probably )?moved"

func (c *call) wantNotStored(pattern string) {
	c.t.Helper()
	c.wantMayBeStored(pattern, false)
}

func (c *call) wantMayBeStored(pattern string, want bool) {
	c.t.Helper()
	r := c.wantError(pattern)
	if r.MayBeStored == nil || *r.MayBeStored != want {
		c.t.Fatalf("%s: got the error %q, whose mayBeStored is not %v", c.action, r.Error, want)
	}
}

func failedWriteMayBeStored(s *session) {
	s.add("a").wantItems("a")
	failed, held := s.addAndHold("b")
	s.cut()
	failed.wantMayBeStored(databaseFailed, true)
	held.deliverLate()
	s.wantStored("a", "b")
}

func failedClaimIsNotStored(s *session) {
	claim := s.hold("INSERT")
	failed := s.add("lost")
	claim.await()
	s.cut()
	failed.wantNotStored(databaseFailed)
}

// One failure ends a whole queue, but only the changes of its write may be stored.
func failedQueue(s *session) {
	first, held := s.addAndHold("a")
	read, change, refused := s.get(), s.add("b"), s.do("refuse")
	s.awaitQueued()
	write := s.holdWrite("b")
	held.deliver()
	first.wantItems("a")
	write.await()
	behind := s.add("lost")
	s.awaitQueued()
	s.cut()

	change.wantMayBeStored(databaseFailed, true)
	for _, c := range []*call{read, refused, behind} {
		c.wantNotStored(databaseFailed)
	}
}

// As for a background task, which outlives its request.
func movedKey(s *session) {
	s.add("a").wantItems("a")
	s.another("").under(2).get().wantItems("a")
	s.add("lost").wantMayBeStored(keyHasMoved, true)
	s.add("lost").wantNotStored(keyHasMoved + ".*berth dev reset")
}
