package state

import "fmt"

// conflictTraps check that a library repeats a statement only if the database has certainly rolled it back.
var conflictTraps = []trap{
	{"endless-conflict", all, endlessConflict},
	{"serialization-failure", onPostgres, repeatedAfter(serverError{sqlState: "40001"})},
	{"deadlock", onPostgres, repeatedAfter(serverError{sqlState: "40P01"})},
	{"deadlock-of-mysql", onMySQL, repeatedAfter(serverError{"40001", 1213})},
	{"changed-since-snapshot", onMySQL, repeatedAfter(serverError{"HY000", 1020})},
	{"unknown-completion", all, unknownCompletion},
}

// serverError is an error that a trigger raises. Only MySQL has a number.
type serverError struct {
	sqlState string
	number   int
}

// failUpdates makes the next updates of the table fail, and returns a function that counts all attempts.
// The counter is a sequence or a MyISAM table, because a rollback must not reset it.
func (s *session) failUpdates(failures int, e serverError) (attempts func() int) {
	if s.is(onPostgres) {
		s.exec("CREATE SEQUENCE {table}_attempts")
		s.addTrigger("BEFORE UPDATE", fmt.Sprintf(
			"IF nextval('{table}_attempts') <= %d THEN RAISE 'injected' USING ERRCODE = '%s'; END IF", failures, e.sqlState))
		return func() int { return s.countOf("SELECT last_value FROM {table}_attempts") }
	}
	s.exec("CREATE TABLE {table}_attempts (n INT) ENGINE = MyISAM")
	s.exec(fmt.Sprintf(`CREATE TRIGGER {table}_trigger BEFORE UPDATE ON {table} FOR EACH ROW BEGIN
		INSERT INTO {table}_attempts VALUES (1);
		IF (SELECT count(*) FROM {table}_attempts) <= %d THEN
			SIGNAL SQLSTATE '%s' SET MYSQL_ERRNO = %d, MESSAGE_TEXT = 'injected';
		END IF; END`, failures, e.sqlState, e.number))
	return func() int { return s.countOf("SELECT count(*) FROM {table}_attempts") }
}

func repeatedAfter(e serverError) func(*session) {
	return func(s *session) {
		s.add("a").wantItems("a")
		attempts := s.failUpdates(3, e)
		s.add("b").wantItems("a", "b")
		s.wantStored("a", "b")
		if got := attempts(); got != 4 {
			s.t.Errorf("got %d attempts, want 4", got)
		}
	}
}

// The repetitions end with the statement's time, and the backoff limits their number.
func endlessConflict(s *session) {
	s.add("a").wantItems("a")
	attempts := s.failUpdates(1_000_000, serverError{"40001", 1213})
	// On a busy machine, the last attempt can run into the timeout.
	s.add("lost").wantError("StateError: .*injected|" + timedOut)
	if got := attempts(); got < 2 || got > 500 {
		s.t.Errorf("got %d attempts, want 2 to 500", got)
	}
	s.wantStored("a")
}

// 40003 is in the class of the conflicts, but means that the statement may have committed.
func unknownCompletion(s *session) {
	s.add("a").wantItems("a")
	attempts := s.failUpdates(1, serverError{"40003", 1644})
	s.add("lost").wantError("StateError: .*injected")
	if got := attempts(); got != 1 {
		s.t.Errorf("got %d attempts, want 1", got)
	}
}
