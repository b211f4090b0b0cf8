package state

// deadlineOptionTraps check how a State with a deadline is opened and closed, and its other options.
var deadlineOptionTraps = []trap{
	{"deadline-without-agent", all, withoutAgent},
	{"deadline-in-memory", pg | psycopg2 | asyncpg, deadlineInMemory},
	{"deadline-without-options", all, withoutDeadlineOptions},
	{"deadline-initial-value", all, refusesToOpen("deadline-initial", "TypeError: .*initial value")},
	{"deadline-without-callback", all, refusesToOpen("deadline-only", "TypeError: .*both")},
	{"deadline-only-callback", all, refusesToOpen("deadline-callback-only", "TypeError: .*both")},
	{"deadline-async-callback", threads, refusesToOpen("deadline-async-callback", "TypeError: .*not be async")},
	{"deadline-two-tables", all, withDeadline(twoTables)},
	{"deadline-two-databases", all, withDeadline(twoDatabases)},
	{"deadline-last-used", all, alarmOfLastUsed},
	{"deadline-migrate", all, migratedDeadline},
	{"deadline-lazy", threads, lazyDeadline},
	{"deadline-close", all, withDeadline(closeDuringCallback)},
}

const noDeadlineState = "(TypeError|StateError): .*(has no .*State with a deadline|closed)"

func refusesToOpen(variant, pattern string) func(*session) {
	return func(s *session) { s.newTimed().open(variant, nil).wantError(pattern) }
}

// A script may import the module, and a test may use a database. Only a real deadline needs the agent.
func withoutAgent(s *session) {
	d := s.inOwnProcess().newTimed()
	d.open("deadline", nil).wantSuccess()
	d.set(soon, "a")
	d.under(1 << 12).merge(due(past, "lost")).wantError("TypeError: .*needs berth agent")
	d.do("sweep").wantError("TypeError: .*needs berth agent")
}

// State.alarm reaches the State that the running test uses, although a later one is open.
func alarmOfLastUsed(s *session) {
	first := s.newTimed()
	second := first.inTable(s.table)
	first.open("deadline-in-memory", nil).wantSuccess()
	second.open("deadline-in-memory", nil).wantSuccess()
	for i, d := range []*timed{first, second, first} {
		d.set(soon + int64(i))
		d.do("alarm").wantValue(map[string]any{"next": (soon + int64(i)) * 1000})
	}
}

// The table's name is the same, and its new ID stands for another database.
func twoDatabases(d *timed) {
	d.exec("DELETE FROM {table}")
	d.inTable(d.table).open("deadline", nil).wantError("TypeError: .*only one alarm")
}

// A unit test needs no agent, and its clock may be years off.
func deadlineInMemory(s *session) {
	const start = 1_000_000_000
	s.inOwnProcess().start("expireInMemory", start).wantValue([]any{
		map[string]any{"next": (start + 60) * 1000}, []string{"a"},
		map[string]any{"next": nil}, []string{},
	})
}

// A release without the options neither calls the agent nor writes more. It must not end the alarms of
// a release that has them.
func withoutDeadlineOptions(s *session) {
	d := s.newTimed()
	d.open("", nil).wantSuccess()
	d.insert(due(past))
	d.get().wantSuccess()
	d.set(past-1, "a")
	d.do("alarm").wantError(noDeadlineState)
	d.fire().wantError("TypeError: .*has no call deadline")
	d.wantSets(0)
	d.wantWrites(2)
}

// The response for one table would end the alarm of the other.
func twoTables(d *timed) {
	d.inTable(newTableName()).open("deadline", nil).wantError("TypeError: .*another table")
	d.set(past)
	d.expire(due(past)).deleteAndEnd()
}

// Both options see the migrated value, and the migration counts as no change of another caller.
func migratedDeadline(s *session) {
	d := s.newTimed()
	d.open("deadline-migrated", nil).wantSuccess()
	d.insert(map[string]any{"items": []string{"a"}, "at": nil, "expires": past})
	d.get().wantValue(due(past, "a"))
	d.wantAlarm(past)
	d.wantWrites(2)
	d.under(2).expire(due(past, "a")).deleteAndEnd()
}

// A deadline may be the first call of a new process.
func lazyDeadline(s *session) {
	d := s.newTimed()
	d.open("deadline", lazy).wantSuccess()
	if got := d.accepted.Load(); got != 0 {
		d.t.Errorf("got %d connections before the first call, want 0", got)
	}
	d.insert(due(past, "a"))
	d.expire(due(past, "a")).deleteAndEnd()
}

// close waits for the callback, whose calls still work. The alarms then wait for the next State.
func closeDuringCallback(d *timed) {
	d.set(past, "a")
	c := d.expire(due(past, "a"))
	closed := d.do("close")
	d.letStart()
	c.merge(due(past + 1)).wantSuccess()
	closed.wantPending()
	c.end().wantNext(past + 1)
	closed.wantSuccess()
	d.do("alarm").wantError(noDeadlineState)

	next := d.inTable(newTableName())
	next.open("deadline", nil).wantSuccess()
	next.set(past, "b")
	next.expire(due(past, "b")).deleteAndEnd()
}
