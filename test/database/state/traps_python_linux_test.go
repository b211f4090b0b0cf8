package state

// pythonTraps check what only the Python library has.
var pythonTraps = []trap{
	// Connections.
	{"failure-closes-idle-connections", threads, failureClosesIdleConnections},
	{"close-frees-connections", threads, closeFreesConnections},
	{"failed-open-frees-connections", threads, failedOpenFreesConnections},
	{"pooled-connection", psycopg3, pooledConnection},
	{"rejected-lock-timeouts", pymysql, rejectedLockTimeouts},
	{"encoder-of-pool", psycopg3, texts("own-encoder")},
	{"scalar-rows", psycopg3, texts("scalar-rows")},
	{"json-codec", asyncpg, jsonCodec},

	// lazy.
	{"lazy", threads, lazyConnectsAtFirstCall},
	{"lazy-failure", psycopg2 | psycopg3, lazyRetries},
	{"lazy-after-close", threads, lazyConnectsAfterClose},

	// Frameworks.
	{"background-task", asyncpg, adds("addInBackground", "a")},
	{"byte-headers", anyPython, adds("addWithByteHeaders", "a")},
	{"other-greenlet", threads, adds("addBesideChange", "a")},
	{"task-of-change", asyncpg, adds("addInTaskOfChange", "a")},

	// Misuse.
	{"both-classes", asyncpg, bothClasses},
	{"close-in-change", threads, fails("closeInChange", "TypeError: .*must not call a State")},
	{"name-of-key", anyPython, fails("addIntegerKey", `TypeError: .*"items\[1\]", which has a key of the type int`)},
	{"name-of-number", anyPython, fails("addNaN", `TypeError: .*"items\[1\]", which is nan`)},
	{"cycle", anyPython, fails("addCycle", `TypeError: .*"items\[1\]", which contains itself`)},
}

// lazy leaves that option out. The other rows open their States with lazy=False, to see each error at once.
var lazy = options{"lazy": nil}

func lazyByDefault(s *session) options {
	if s.is(threads) {
		return lazy
	}
	return nil
}

func bothClasses(s *session) {
	s = s.newSession(s.t, newTableName())
	s.open("same-process").wantSuccess()
	s.start("getWithThreads", s.address.Port).wantError("TypeError: .*already has a State.*anyio")
}

func (s *session) awaitConnections(want int64) {
	s.t.Helper()
	s.eventually("the State has kept a connection", func() bool { return s.relays.Load() == want })
}

// If the database's host has vanished, the idle connections look healthy, and each would fail a call.
func failureClosesIdleConnections(s *session) {
	first, held := s.addAndHold("a")
	s.of("cart/2").add("a").wantItems("a")
	held.deliver()
	first.wantItems("a")

	s.exec("DROP TABLE {table}")
	s.add("lost").wantError(databaseFailed)
	s.awaitConnections(0)
}

// Django cannot drop its test database while a connection is open.
func closeFreesConnections(s *session) {
	s.add("a").wantItems("a")
	s.do("close").wantSuccess()
	s.awaitConnections(0)
}

// The action keeps the error, whose traceback keeps the refused State.
func failedOpenFreesConnections(s *session) {
	s = s.another("same-process")
	s.do("openAgainAndKeepError").wantError("TypeError: .*already has a State")
	s.awaitConnections(1)
}

// The service would run only until its pool is empty.
func pooledConnection(s *session) {
	s.open("pooled-connection").wantError("TypeError: .*from a pool, which the State would drain")
}

// A proxy may reject the settings. The State still works, but its operator must know.
func rejectedLockTimeouts(s *session) {
	s = s.another("rejects-settings")
	s.add("a").wantItems("a")
	s.start("countWarningsWith", "no settings for "+s.table).wantValue(1)
}

// The codec would store the value as one string of JSON.
func jsonCodec(s *session) {
	for _, column := range []string{"text", "json", "jsonb"} {
		s.exec("DELETE FROM {table}; ALTER TABLE {table} ALTER value TYPE " + column + " USING NULL")
		s := s.another("json-codec")
		s.add("a").wantItems("a")
		s.wantStored("a")
		s.under(2).get().wantItems("a")
		s.under(2).do("delete").wantSuccess()
		s.under(3).get().wantItems()
	}
}

// Django imports its tests before it switches to the test database.
func lazyConnectsAtFirstCall(s *session) {
	s = s.newSession(s.t, newTableName())
	s.openWith("", lazy).wantSuccess()
	if got := s.accepted.Load(); got != 0 {
		s.t.Errorf("got %d connections before the first call, want none", got)
	}
	s.do("openAgain").wantError("TypeError: .*already has a State")
	for _, c := range []*call{s.add("a"), s.of("cart/2").add("a"), s.of("cart/3").add("a")} {
		c.wantItems("a")
	}
}

// The first statement looks for the table. It is an UPDATE, but has none of the caller's changes.
func lazyRetries(s *session) {
	s = s.anotherWith("", lazy)
	probe := s.hold("UPDATE")
	failed := s.add("lost")
	probe.await()
	s.cut()
	failed.wantNotStored(databaseFailed)
	s.add("a").wantItems("a")
}

// A State of a module serves many tests, each of which closes it and empties the database.
func lazyConnectsAfterClose(s *session) {
	s = s.anotherWith("", lazy)
	s.add("a").wantItems("a")
	s.do("close").wantSuccess()
	s.exec("DROP TABLE {table}")
	s.add("b").wantItems("b")
	s.do("openAgain").wantError("TypeError: .*already has a State")
}
