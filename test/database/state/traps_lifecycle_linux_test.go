package state

// These rows check close and the store in memory.

const isClosed = "StateError: the State of cart is closed"

// close waits for a running call and for those behind it, but accepts no new one.
func closeWaits(s *session) {
	running, held := s.addAndHold("a")
	closing := s.do("close")
	s.awaitClosing()
	if len(closing.result) > 0 {
		s.t.Fatalf("close has returned during a write: %v", closing.wait())
	}
	s.add("lost").wantNotStored(isClosed)
	held.deliver()
	running.wantItems("a")
	closing.wantSuccess()
	s.wantStored("a")
	s.get().wantError(isClosed)
	s.do("close").wantSuccess()
}

// awaitClosing returns when the State rejects calls. It uses a key that no held write blocks.
func (s *session) awaitClosing() {
	s.t.Helper()
	s.eventually("the State accepts calls after close", func() bool { return s.of("cart/2").get().wait().Error != "" })
}

// As between two tests: the same pool and name open again, and no copy is left.
func closeAndReopen(s *session) {
	s.add("a").wantItems("a")
	s.do("close").wantSuccess()
	s.exec("DELETE FROM {table}")
	s.do("reopen").wantSuccess()
	s.add("b").wantItems("b")
}

// The table's ID shows whether two pools reach the same table. A new ID stands for another database.
func secondStateOnOtherPool(s *session) {
	s = s.newSession(s.t, newTableName())
	s.open("same-process").wantSuccess()
	s.newSession(s.t, s.table).open("same-process").wantError("TypeError: .*already has a State")
	s.do("close").wantSuccess()
	s.another("same-process")
	s.exec("DELETE FROM {table}")
	s.another("same-process")
}

// inMemory returns a session whose State has a store in memory, with the headers of headersFor.
func (s *session) inMemory(identity string) *session {
	s.t.Helper()
	s = s.another("memory")
	var headers map[string]string
	s.start("headersFor", identity).decode(&headers)
	return s.of(headers["berth-identity"]).under(headers["berth-epoch"])
}

func storeInMemory(s *session) {
	s = s.inMemory("cart/é/100% 😀")
	if want := "cart/%C3%A9%2F100%25%20%F0%9F%98%80"; s.identity != want {
		s.t.Errorf("got the header %q, want %q", s.identity, want)
	}
	s.add("a").wantItems("a")
	s.do("refuse").wantError(".*sold out")
	s.do("addSet").wantError(cannotStore)
	s.of("cart/2").get().wantItems()
	s.do("openAgain").wantError("TypeError: .*already has a State")
	s.inMemory("cart/é/100% 😀").get().wantItems() // each store has its own rows

	s.do("close").wantSuccess()
	s.do("reopen").wantSuccess()
	s.add("b").wantItems("a", "b")
	s.do("delete").wantSuccess()
	s.get().wantItems()
	if got := s.accepted.Load(); got != 0 {
		s.t.Errorf("got %d connections to the database, want none", got)
	}
}

func memoryBehindAgent(s *session) {
	const firstEpochOfAgent = 1 << 12
	s = s.inMemory("cart/1")
	s.add("a").wantItems("a")
	s.under(firstEpochOfAgent).get().wantError("TypeError: the store in memory is only for tests")
	s.under(firstEpochOfAgent).add("lost").wantError("TypeError: the store in memory is only for tests")
	s.get().wantItems("a")
}

func headersForWrongIdentity(s *session) {
	for _, identity := range []any{"cart", "cart/", "/42", 42} {
		s.start("headersFor", identity).wantError("TypeError: invalid identity")
	}
}
