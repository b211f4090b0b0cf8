package state

import (
	"fmt"
	"time"
)

// These rows check the limits of docs/limits.md.

const (
	valueBytesMax   = 1 << 20
	waitingCallsMax = 10_000
	statementTime   = 10 * time.Second
	timedOut        = "StateError: .*no response within 10 s"
)

// wantTimeout starts a call, and checks that it fails, but not too early.
func wantTimeout(s *session, pattern string, start func() *call) {
	begin := time.Now()
	start().wantError(pattern)
	if got := time.Since(begin); got < statementTime-time.Second {
		s.t.Errorf("the call has failed after %v, want %v", got, statementTime)
	}
}

// With one connection, the key works again only if the hung one has left the pool.
func hungStatement(s *session) {
	s = s.another("one-connection")
	s.add("a").wantItems("a")
	var waiting *call
	wantTimeout(s, timedOut, func() *call {
		hung, _ := s.addAndHold("hung")
		waiting = s.add("lost")
		return hung
	})
	waiting.wantError(timedOut)
	s.add("b").wantItems("a", "b")
}

// Nothing can interrupt a thread's statement, but it blocks neither other threads nor other keys.
func hungThread(s *session) {
	hung, held := s.addAndHold("a")
	s.of("cart/2").add("b").wantItems("b")
	wantTimeout(s, "StateError: .*still busy after 10 s", func() *call { return s.add("lost") })
	held.deliver()
	hung.wantItems("a")
	s.wantStored("a")
}

// The pool delivers the connection after the timeout, and must get it back.
func exhaustedPool(s *session) {
	s = s.another("one-connection")
	s.do("occupyConnection").wantSuccess()
	wantTimeout(s, timedOut, func() *call { return s.add("lost") })
	s.do("freeConnection").wantSuccess()
	s.add("a").wantItems("a")
}

// As if handlers held all connections while they call update. The write has not left the process.
func fullPool(s *session) {
	s = s.another("one-connection")
	s.add("a").wantItems("a")
	s.do("occupyConnection").wantSuccess()
	s.add("lost").wantNotStored("StateError: .*the pool has no free connection.*a pool of its own")
}

// A server does not notice a closed socket while it waits for a lock, so its connections would add up.
func timedOutStatement(variant, pattern string) func(*session) {
	return func(s *session) {
		s = s.another(variant)
		s.add("a").wantItems("a")
		s.timeOutWrite(pattern)
	}
}

// timeOutWrite lets a write wait for a lock until it fails, and checks that the server drops the statement.
func (s *session) timeOutWrite(pattern string) {
	lock, err := s.database.Begin()
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = lock.Rollback() }()
	if _, err := lock.Exec("SELECT epoch FROM " + s.table + " FOR UPDATE"); err != nil {
		s.t.Fatal(err)
	}

	writes := `SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'UPDATE _{table}%'`
	if s.is(onMySQL) {
		writes = `SELECT count(*) FROM information_schema.PROCESSLIST WHERE info LIKE 'UPDATE _{table}%'`
	}
	failed := s.add("lost")
	s.eventually("the write has not reached the server", func() bool { return s.countOf(writes) == 1 })
	failed.wantError(pattern)
	s.eventually("the write is still on the server", func() bool { return s.countOf(writes) == 0 })
}

func waitingCalls(s *session) {
	s.start("flood", waitingCallsMax+1).wantValue([]any{waitingCallsMax, "StateError: cart/1 already has 10000 waiting calls"})
	if got := s.stored().version; got != 10 {
		s.t.Errorf("got %d writes, want 10 with up to 1,024 changes each", got)
	}
}

// Four results of a million bytes are just below 4 MiB, so a batch has five.
func batchSize(s *session) {
	s.start("addLarge", 1_000_000).wantValue(1)
	s.start("flood", 15).wantValue([]any{15, ""})
	if got := s.stored().version - 1; got != 3 {
		s.t.Errorf("got %d writes, want 3", got)
	}
}

// The limit counts bytes, and "é" has two.
func valueSize(s *session) {
	const tooLarge = "(RangeError|ValueError): the value has 1048577 bytes"
	s.start("addLarge", valueBytesMax-len(`{"items":["","e"]}`)).wantValue(1)
	s.add("é").wantError(tooLarge)
	s.add("e").wantSuccess()
	if got := len(s.stored().value.String); got != valueBytesMax {
		s.t.Errorf("got %d stored bytes, want %d", got, valueBytesMax)
	}
	s.under(2).do("count").wantValue(2)
}

// Other keys fill the memory for copies. An idle key loses its copy, and a busy one loses no change.
func eviction(s *session) {
	idle, busy := s.of("cart/idle"), s.of("cart/busy")
	idle.add("a").wantItems("a")
	s.exec(`UPDATE {table} SET value = '{"items":["edited"]}'`)
	idle.get().wantItems("a")

	const keys = 35
	for i := range keys {
		key := fmt.Sprint("cart/large-", i)
		s.exec(`INSERT INTO {table} VALUES ('` + key + `', 1, 0, CONCAT('{"items":["', REPEAT('x', 1000000), '"]}'))`)
		calls := []*call{s.of(key).do("count"), busy.add(i), busy.add(i)}
		for _, c := range calls {
			c.wantSuccess()
		}
	}
	idle.get().wantItems("edited")
	busy.under(2).do("count").wantValue(2 * keys)
}
