package state

import (
	"fmt"
	"slices"
	"strings"
)

// defaultGroupTraps check a State without the option groupCommit. Its keys share statements only if neither the
// application nor the database can tell.
var defaultGroupTraps = []trap{
	{"default-shares", grouping, sharesByDefault},
	{"default-turned-off", grouping, func(s *session) { s.anotherWith("", options{"groupCommit": false}).wantOwnCommits() }},

	{"default-tenants", grouping, tenantsByDefault("tenants")},
	{"default-tenants-in-query", grouping, tenantsByDefault("tenants-in-query")},
	{"default-tenants-in-wrapper", grouping, tenantsByDefault("tenants-in-wrapper")},
	{"default-tenants-in-driver", grouping, func(s *session) { tenantsByDefault("tenants-in-driver")(s.inOwnProcess()) }},
	{"default-connection-for-each-call", grouping, func(s *session) { s.another("connection-for-each-call").wantOwnCommits() }},
	{"default-query-logger", asyncpg, func(s *session) { s.inOwnProcess().another("query-logger").wantOwnCommits() }},

	{"default-audit-trigger", grouping, auditTrigger},
	{"default-says-why", grouping, saysWhyNotShared},
	{"default-later-trigger", grouping, laterTrigger},
	{"default-trigger-during-writes", grouping, triggerDuringWrites},
	{"default-row-policy", grouping, observedBy("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY; CREATE POLICY everyone ON {table} USING (true)")},
	{"default-rule", grouping, observedBy("CREATE RULE announce AS ON DELETE TO {table} DO ALSO NOTIFY deleted")},
	{"default-child", grouping, observedBy("CREATE TABLE {table}_child () INHERITS ({table})")},
	{"default-column", grouping, observedBy("ALTER TABLE {table} ADD created timestamptz DEFAULT now()")},

	{"default-rejected-row", grouping, rejectedRowByDefault},
	{"default-locked-row", grouping, lockedRowByDefault},
	{"default-lost-statement", grouping, lostStatementByDefault},
	{"default-lost-response", grouping, lostResponseByDefault("text")},
	{"default-lost-response-jsonb", grouping, lostResponseByDefault("jsonb")},
	{"default-other-writer", grouping, otherWriterByDefault},
	{"default-silent-connection", grouping, silentConnectionByDefault},
}

// crowd has enough keys to share statements. The first one may have its own, because it does not wait for others.
var crowd = numberedKeys("", 10)

const countCommits = "SELECT count(DISTINCT xmin::text) FROM {table} WHERE identity LIKE '%/%'"

// wantOwnCommits empties the table, and checks that no two keys then share a transaction.
func (s *session) wantOwnCommits() {
	s.t.Helper()
	s.exec("DELETE FROM {table} WHERE identity LIKE '%/%'")
	s.addToAll("a", crowd...).wantErrors()
	s.addToAll("b", crowd...).wantErrors()
	s.wantCount("commits", len(crowd), countCommits)
}

// sharedStatement matches the text of each shared statement. asyncpg sends that once for each connection.
const sharedStatement = "jsonb_array_elements"

// watchFor returns a function that reports whether the library has sent a matching packet since this call.
func (s *session) watchFor(pattern string) (wasSent func() bool) {
	s.hold(pattern).deliver()
	return func() bool { return s.proxy.next.Load() == nil }
}

func sharesByDefault(s *session) {
	s.addToAll("a", crowd...).wantErrors()
	s.addToAll("b", crowd...).wantErrors()
	if got := s.countOf(countCommits); got > 2 {
		s.t.Errorf("got %d commits, want at most 2", got)
	}
	s.under(2).addToAll("c", crowd...).wantErrors()
	s.wantStored("a", "b", "c")
}

// The table has no trigger, so only the pool tells the library not to share. The constraint sees the tenant.
func tenantsByDefault(variant string) func(*session) {
	return func(s *session) {
		s.exec("ALTER TABLE {table} ADD CHECK (version = 0 OR identity = current_setting('app.tenant')) NOT VALID")
		s = s.another(variant)
		wasShared := s.watchFor(sharedStatement)
		s.wantOwnCommits()
		if wasShared() {
			s.t.Errorf("got a shared statement, want none")
		}
	}
}

// The database does not even have to reject a shared statement.
func auditTrigger(s *session) {
	s.audit()
	s = s.another("")
	wasShared := s.watchFor(sharedStatement)
	s.addToAll("a", crowd...).wantErrors()
	s.wantCommits(len(crowd), len(crowd))
	if wasShared() {
		s.t.Errorf("got a shared statement, want none")
	}
}

// Each State that shares nothing logs the reason once, unless its option has turned sharing off.
func saysWhyNotShared(s *session) {
	wantWarnings := func(reason string, want int) {
		s.t.Helper()
		s.start("countWarningsWith", "in the table "+s.table+" share no statements, because "+reason).wantValue(want)
	}
	s.addToAll("a", crowd...).wantErrors()
	wantWarnings("", 0)
	s.another("tenants").wantOwnCommits()
	wantWarnings("the pool", 1)
	s.exec("ALTER TABLE {table} ADD updated timestamptz DEFAULT now()")
	s.anotherWith("", options{"groupCommit": false}).wantOwnCommits()
	s.another("").wantOwnCommits()
	wantWarnings("the table", 1)
	wantWarnings("", 2)
}

func laterTrigger(s *session) {
	s.addToAll("a", crowd...).wantErrors()
	s.audit()
	s.addToAll("b", crowd...).wantErrors()
	s.wantCommits(0, len(crowd))

	// The library notices the trigger, and then sends no more statements that the database must reject.
	round := 0
	s.eventually("the keys still share statements", func() bool {
		round++
		item := fmt.Sprintf("round-%d-", round)
		wasShared := s.watchFor("(?s)" + item + ".*" + item)
		s.addToAll(item, crowd...).wantErrors()
		return !wasShared()
	})
}

// The group is already waiting for the migration's lock when the trigger appears.
func triggerDuringWrites(s *session) {
	s.addToAll("a", crowd...).wantErrors()
	s.audit()
	s.exec("DROP TRIGGER test ON {table}")
	s.exec("UPDATE pg_class SET relhastriggers = false WHERE oid = '{table}'::regclass")
	commit := s.begin("CREATE TRIGGER test AFTER UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION {table}_trigger()")
	added := s.addToAll("b", crowd...)
	s.eventually("the group is not repeated", func() bool {
		return s.countOf(`SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
			WHERE relation = '{table}'::regclass AND NOT granted AND query LIKE '%pg_typeof%'`) > 0
	})
	commit()
	added.wantErrors()
	s.wantCommits(0, len(crowd))
}

// observedBy checks a change of the table, in a State that is already open and in a new one.
func observedBy(change string) func(*session) {
	return func(s *session) {
		s.exec(change)
		s.wantOwnCommits()
		s.another("").wantOwnCommits()
	}
}

func rejectedRowByDefault(s *session) {
	s.exec("ALTER TABLE {table} ADD CHECK (identity <> 'cart/1' OR version < 2)")
	s.addToAll("a", crowd...).wantErrors()
	s.addToAll("b", "1", "2", "3").wantErrors(databaseFailed + " to write")
	s.of("cart/2").wantStored("a", "b")
}

func lockedRowByDefault(s *session) {
	s.addToAll("a", crowd...).wantErrors()
	commit := s.begin("SELECT FROM {table} WHERE identity IN ('cart/0', 'cart/1') FOR UPDATE")
	added := s.addToAll("b", crowd...)
	s.eventually("the other keys wait too", func() bool {
		return s.countOf("SELECT count(*) FROM {table} WHERE identity LIKE '%/%' AND version = 2") == len(crowd)-2
	})
	commit()
	added.wantErrors()
}

// holdGroup adds an item to the crowd, and returns while one write for all of its keys is in flight.
func (s *session) holdGroup(item string) (*call, *heldStatement) {
	s.t.Helper()
	for _, key := range crowd { // so that all writes begin at the same time
		s.of(identityOf(key)).get().wantItems()
	}
	s.addToAll("a", crowd...).wantErrors() // after a group, the first key waits for the others too
	held := s.hold("(?s)" + strings.Repeat(item+".*", len(crowd)))
	c := s.addToAll(item, crowd...)
	held.await()
	return c, held
}

// Without groups, a broken connection fails one call. The statement that arrives late has no effect.
func lostStatementByDefault(s *session) {
	added, held := s.holdGroup("delayed")
	s.cut()
	added.wantErrors()
	s.add("c").wantItems("a", "delayed", "c")
	held.deliverLate()
	s.wantStored("a", "delayed", "c")
}

// The group has committed before its connection breaks. Each change is stored once.
func lostResponseByDefault(columnType string) func(*session) {
	return func(s *session) {
		s.exec("ALTER TABLE {table} ALTER value TYPE " + columnType + " USING value::" + columnType)
		s = s.another("")
		added, held := s.holdGroup("delayed")
		repeated := s.hold("(?s)delayed.*delayed")
		s.cut()
		repeated.await()
		held.deliverLate()
		s.wantStored("a", "delayed")
		repeated.deliver()
		added.wantErrors()
		s.add("c").wantItems("a", "delayed", "c")
	}
}

// A repeated write must not take another process's write for its own.
func otherWriterByDefault(s *session) {
	added, _ := s.holdGroup("delayed")
	s.exec(`UPDATE {table} SET version = version + 1, value = '{"items":["other"]}' WHERE identity = 'cart/0';
		UPDATE {table} SET epoch = 2 WHERE identity = 'cart/1'`)
	s.cut()
	added.wantErrors(slices.Repeat([]string{mayHaveBeenSent}, 2)...)
	s.of("cart/0").wantStored("other")
	s.wantStored("a")
}

func silentConnectionByDefault(s *session) {
	added, held := s.holdGroup("delayed")
	added.wantErrors()
	held.deliver()
	s.wantStored("a", "delayed")
}
