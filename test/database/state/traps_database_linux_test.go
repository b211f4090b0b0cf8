package state

import "encoding/hex"

// These rows check connections and tables.

const inTransaction = "StateError: .*is in a transaction"

func leakedTransaction(variant string) func(*session) {
	return func(s *session) {
		s = s.another(variant)
		s.add("a").wantItems("a")
		s.do("leakTransaction").wantSuccess()
		s.add("lost").wantError(inTransaction)
		s.add("b").wantItems("a", "b")
		s.wantStored("a", "b")
	}
}

// With threads, every row checks this, because those drivers connect without autocommit.
func noAutocommit(s *session) { s.open("no-autocommit").wantError(inTransaction) }

// Several idle connections break.
func brokenConnections(s *session) {
	first, held := s.addAndHold("a")
	s.of("cart/2").add("a").wantItems("a")
	held.deliver()
	first.wantItems("a")

	s.cut()
	s.awaitRecovery()
	s.add("b").wantItems("a", "b")
}

// As after a failover. Only the first call may fail, although the pool has three such connections.
func deadIdleConnections(how death) func(*session) {
	return func(s *session) {
		s.addOnThreeConnections("earlier")
		s.killOpen(how)
		s.add("lost").wantError(databaseFailed)
		s.addOnThreeConnections("later")
		s.wantStored("earlier", "later")
	}
}

// addOnThreeConnections adds to three keys, whose writes are in flight at the same time.
func (s *session) addOnThreeConnections(item string) {
	// Unlike holdWrite, this also matches a shared statement, which escapes the item's quotes.
	write := item + "|" + hex.EncodeToString([]byte(item))
	firstWrite := s.hold(write)
	first := s.add(item)
	firstWrite.await()
	secondWrite := s.hold(write)
	second := s.of("cart/2").add(item)
	secondWrite.await()
	s.of("cart/3").add(item).wantSuccess()
	firstWrite.deliver()
	secondWrite.deliver()
	first.wantSuccess()
	second.wantSuccess()
}

// As after the server's idle timeout, which PostgreSQL announces with an error.
func closedIdleConnection(s *session) {
	s.add("a").wantItems("a")
	if s.is(onPostgres) {
		s.exec(`SELECT pg_terminate_backend(pid, 20000) FROM pg_stat_activity
			WHERE (query LIKE '%{table}%' OR application_name = '{table}') AND pid <> pg_backend_pid()`)
		s.eventually("the connection is still open", func() bool { return s.relays.Load() == 0 })
	} else {
		s.cut()
	}
	// An event loop may need two turns to drop the connection.
	s.awaitQueued()
	s.awaitQueued()
	s.add("b").wantItems("a", "b")
}

// awaitRecovery allows one failure for each connection of a pool.
func (s *session) awaitRecovery() {
	s.t.Helper()
	for range 10 {
		if s.do("touch").wait().Error == "" {
			return
		}
	}
	s.do("touch").wantSuccess()
}

// gunicorn --preload opens the State, and then forks.
func fork(s *session) {
	before := s.accepted.Load()
	s.start("addAfterFork", "a").wantValue(0)
	if got := s.accepted.Load() - before; got != 1 {
		s.t.Errorf("the child has opened %d connections, want 1", got)
	}
	s.add("b").wantItems("a", "b")
}

// The instances of a new service start at the same time.
func concurrentOpen(s *session) {
	table := newTableName()
	var calls []*call
	for range 6 {
		calls = append(calls, s.newSession(s.t, table).open(""))
	}
	for _, c := range calls {
		c.wantSuccess()
	}
}

func restrictedUser(s *session) {
	user := s.table
	s.exec("CREATE USER {table}; GRANT SELECT, INSERT, UPDATE ON {table} TO {table}")
	s.openAs(user, "").wantSuccess()
	s.add("a").wantItems("a")

	s.newSession(s.t, newTableName()).openAs(user, "").wantError("StateError: .*create: permission denied")

	s.exec("ALTER USER {table} SET default_transaction_read_only = on")
	s.openAs(user, "").wantError("StateError: .*read-only")
}

func keywordAsTable(s *session) {
	s = s.newSession(s.t, "order").of("cart/" + s.name) // all drivers share that table
	s.open("").wantSuccess()
	s.add("a").wantItems("a")
}
