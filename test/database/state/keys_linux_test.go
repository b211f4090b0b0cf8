package state

import (
	"fmt"
	"net/url"
	"regexp"
)

// This file has what the rows need to call several keys at once, and to see the statements that result.

// grouping is the drivers with which keys can share a statement.
const grouping = pg | asyncpg

// addToAll adds an item to several keys in one turn of the event loop.
func (s *session) addToAll(item any, keys ...string) *call {
	var identities []string
	for _, key := range keys {
		identities = append(identities, identityOf(key))
	}
	return s.start("addToAll", map[string]any{"identities": identities, "item": item})
}

func identityOf(key string) string { return "cart/" + url.PathEscape(key) }

func numberedKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// wantErrors has a pattern for each of the first keys of addToAll. The other keys must succeed.
func (c *call) wantErrors(patterns ...string) {
	c.t.Helper()
	var errors []string
	c.decode(&errors)
	for i, got := range errors {
		want := "$"
		if i < len(patterns) {
			want = patterns[i]
		}
		if !regexp.MustCompile("^(?:" + want + ")").MatchString(got) {
			c.t.Fatalf("key %d: got the error %q, want one like %q", i, got, want)
		}
	}
}

// addTrigger runs PL/pgSQL for each row, at a time such as BEFORE UPDATE. A table can have only one.
func (s *session) addTrigger(when, body string) {
	s.t.Helper()
	s.exec(`CREATE FUNCTION {table}_trigger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ` + body + `; RETURN NEW; END $$;
		CREATE TRIGGER test ` + when + ` ON {table} FOR EACH ROW EXECUTE FUNCTION {table}_trigger()`)
}

// audit adds the table {table}_audit, which gets a row for each claim or write of a key.
func (s *session) audit() {
	s.t.Helper()
	s.exec("CREATE TABLE {table}_audit (n serial, identity text, is_write bool, xid bigint, tenant text, query text)")
	s.addTrigger("AFTER INSERT OR UPDATE", `INSERT INTO {table}_audit VALUES (DEFAULT, NEW.identity,
		NEW.version > coalesce(OLD.version, 0), txid_current(), current_setting('app.tenant', true),
		regexp_replace(current_query(), '\s+', ' ', 'g'))`)
}

// wantCount checks the result of a query for [session.countOf].
func (s *session) wantCount(what string, want int, query string) {
	s.t.Helper()
	if got := s.countOf(query); got != want {
		s.t.Fatalf("got %d %s, want %d", got, what, want)
	}
}

// wantCommits checks the commits since the last check. It needs [session.audit].
func (s *session) wantCommits(claims, writes int) {
	s.t.Helper()
	s.wantCount("commits of claims", claims, "SELECT count(DISTINCT xid) FROM {table}_audit WHERE NOT is_write")
	s.wantCount("commits of writes", writes, "SELECT count(DISTINCT xid) FROM {table}_audit WHERE is_write")
	s.exec("DELETE FROM {table}_audit")
}
