package state

import (
	"regexp"
	"strings"
)

// ownStatementTraps check that without groupCommit, each key has its own statements on a table with a trigger. Pools,
// triggers and audits of released programs depend on their text, their order and their context.
var ownStatementTraps = []trap{
	{"own-statements", grouping, ownStatements},
	{"tenant-pool", grouping, tenantPool},
}

// triggerTraps hold with and without groupCommit.
var triggerTraps = []trap{
	{"trigger-sets-value", grouping, triggerSetsValue},
	{"trigger-requires-higher-epoch", grouping, triggerRequiresHigherEpoch(options{})},
	{"group-trigger-sets-value", grouping, inGroups("", triggerSetsValue)},
	{"group-trigger-requires-higher-epoch", grouping, triggerRequiresHigherEpoch(groupCommit)},
}

// The statements of release 0.12.0, with single spaces.
const (
	releasedClaim = `INSERT INTO "{table}" AS stored (identity, epoch, version) SELECT $1, $2, 0 ` +
		`WHERE $3::bigint IN (0, (SELECT version FROM "{table}" AS id WHERE id.identity = ''berth-table-id'' LIMIT 1)) ` +
		`ON CONFLICT (identity) DO UPDATE SET epoch = excluded.epoch WHERE stored.epoch < excluded.epoch`
	releasedWrite = `UPDATE "{table}" SET value = $1, version = version + 1 WHERE identity = $2 AND epoch = $3 AND version = $4`
)

var releasedLoad = map[drivers]string{
	pg:      `SELECT epoch::text, version::text, value::text FROM "{table}" WHERE identity = $1`,
	asyncpg: `SELECT epoch, version, value::text FROM "{table}" WHERE identity = $1`,
}

// holdOwnLoad holds the first load of a single row. asyncpg sends a statement's text only once.
func (s *session) holdOwnLoad() *heldStatement {
	return s.hold(regexp.QuoteMeta(strings.ReplaceAll(releasedLoad[s.driver], "{table}", s.table)) + `\x00`)
}

func ownStatements(s *session) {
	s.audit()
	load := s.holdOwnLoad()
	first := s.add("a")
	load.await()
	s.wantCommits(1, 0)
	load.deliver()
	first.wantItems("a")
	s.wantCommits(0, 1)

	s.addToAll("a", numberedKeys("key-", 20)...).wantErrors()
	s.wantCount("keys with the released statements", 20, `SELECT count(*) FROM (SELECT FROM {table}_audit GROUP BY identity
		HAVING array_agg(query ORDER BY n) = ARRAY['`+releasedClaim+`', '`+releasedWrite+`']) AS keys`)
	s.wantCommits(20, 20)
}

// A statement in another caller's context could reach another tenant's table.
func tenantPool(s *session) {
	s.audit()
	s.another("tenants").addToAll("a", numberedKeys("tenant-", 20)...).wantErrors()
	s.wantCount("statements in their caller's context", 40, "SELECT count(*) FROM {table}_audit WHERE tenant = identity")
}

// The row that a claim could return is from before such a trigger.
func triggerSetsValue(s *session) {
	s.addTrigger("AFTER INSERT", `UPDATE {table} SET value = '{"items":["gift"]}' WHERE identity = NEW.identity`)
	s.addToAll("a", "1", "2").wantErrors()
	s.of("cart/lone").add("a").wantItems("gift", "a")
	s.wantStored("gift", "a")
}

// A claim under the row's own epoch must not update the row.
func triggerRequiresHigherEpoch(o options) func(*session) {
	return func(s *session) {
		s.addTrigger("BEFORE UPDATE", "ASSERT NEW.epoch > OLD.epoch OR NEW.version > OLD.version")
		s.addToAll("a", "lone", "1", "2").wantErrors()
		reloaded := s.anotherWith("", o).primed()
		reloaded.addToAll("b", "1", "2").wantErrors()
		reloaded.of("cart/lone").get().wantItems("a")
		s.wantStored("a", "b")
	}
}
