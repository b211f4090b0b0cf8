package sqlstate

import (
	"fmt"
	"strings"
)

// This file has PostgreSQL's statements for groups. Each takes a JSON array as text, and returns one
// text, which every driver and pooler treats alike.
//
// They reach the table only through subqueries for one identity. With a plain join, PostgreSQL would
// plan a scan of the whole table while that is small, and keep the plan while it grows.
//
// No two of them can deadlock. They skip the rows that are locked. Only an insert waits, for another
// insert of the same identity. Inserts come first, and all processes make them in the same order.
// lock_timeout limits that wait, and any that an application's trigger or index adds.

// isPlainTable is true if nothing in the database runs for each statement or transaction on the table. A foreign key
// has triggers, a view has a rule, and a further column can have a default such as now().
//
// A statement gets its locks before it takes its snapshot, so it sees a trigger that was added while it waited. That
// holds only for READ COMMITTED.
const isPlainTable = `(SELECT relkind = 'r' AND relnatts = 4
		AND NOT (relhastriggers OR relhasrules OR relrowsecurity OR relhassubclass)
		AND current_setting('transaction_isolation') = 'read committed'
	FROM pg_catalog.pg_class WHERE oid = 'berth_state'::regclass)`

// groupCheck returns whether a statement of withTableCheck can succeed.
const groupCheck = `SELECT ` + isPlainTable + ` AND has_function_privilege('set_config(text, text, boolean)', 'EXECUTE')`

// tableCheck marks the place of a condition that is evaluated before any row is read.
const tableCheck = "/* table check */"

// withTableCheck returns a statement that fails unless the table is plain. To change no row would not do, because a
// trigger FOR EACH STATEMENT fires even then. Plain SQL cannot raise an error, so an invalid cast does.
func withTableCheck(statement string) string {
	const condition = `AND (CASE WHEN ` + isPlainTable + ` THEN 'true' ELSE 'berth stops sharing statements on this table' END)::boolean`
	return strings.Replace(statement, tableCheck, condition, 1)
}

// rowCheck marks the places of a further condition, without which a row stays as it is.
const rowCheck = "/* row check */"

// withCauses returns a statement of writes that also takes their causes.
func withCauses(statement string) string {
	return strings.Replace(statement, rowCheck, `AND input.n <> ALL (ARRAY(`+fmt.Sprintf(missingCauses, "$2")+`))`, 1)
}

// withOwnID returns a statement of claims that changes no row of another table.
func withOwnID(statement string, own *ownTable) string {
	if !own.isChecked() {
		return statement
	}
	return strings.ReplaceAll(statement, rowCheck, own.inStatement(`AND EXISTS (SELECT %s)`))
}

// groupInput starts the statements that change rows. n is a row's position in the array.
const groupInput = `WITH input AS (
	SELECT * FROM ROWS FROM (json_to_recordset($1::text::json) AS (identity text, epoch bigint, version bigint, confirmed bigint, value text))
		WITH ORDINALITY AS t (identity, epoch, version, confirmed, value, n)
	WHERE (SELECT set_config('lock_timeout', '50ms', true)) IS NOT NULL ` + tableCheck + `
)`

const (
	// lockRow returns the row of input.identity, unless another transaction has locked it. Without
	// LIMIT, the planner would expect a row from each partition.
	lockRow = `(SELECT epoch, version FROM berth_state WHERE identity = input.identity LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED)`
	// rowExists is true or NULL.
	rowExists = `(SELECT true FROM berth_state WHERE identity = input.identity LIMIT 1)`
)

// groupWriteFor returns groupWrite for the values of an [Options.Schema]. PostgreSQL assigns json to a
// column of text, json or jsonb, but text only to the first. With a schema number, a value is no JSON.
func groupWriteFor(schema int) string {
	if schema > 0 {
		return groupWrite
	}
	return strings.Replace(groupWrite, "locked.value", "locked.value::json", 1)
}

// groupWrite returns a verdict for each row.
const groupWrite = groupInput + `, locked AS (
	SELECT input.*, (stored.epoch = input.epoch AND stored.version < input.version AND stored.version >= input.confirmed ` + rowCheck + `)::int AS passes
	FROM input, LATERAL ` + lockRow + ` AS stored
), changed AS (
	UPDATE berth_state AS target SET value = locked.value, version = locked.version
	FROM locked WHERE locked.passes = 1 AND target.identity = locked.identity
	RETURNING locked.n
)
SELECT string_agg(CASE` + groupVerdicts

// groupClaim returns a verdict for each row. The first WHEN runs all inserts, before a row is locked.
const groupClaim = groupInput + `, inserted AS (
	INSERT INTO berth_state (identity, epoch, version)
	SELECT identity, epoch, 0 FROM input WHERE ` + rowExists + ` IS NULL ` + rowCheck + ` ORDER BY identity COLLATE "C"
	ON CONFLICT (identity) DO NOTHING
	RETURNING identity, value IS NULL AND version = 0 AS is_empty
), locked AS (
	SELECT input.*, (stored.epoch < input.epoch ` + rowCheck + `)::int AS passes
	FROM input, LATERAL ` + lockRow + ` AS stored
), changed AS (
	UPDATE berth_state AS target SET epoch = locked.epoch
	FROM locked WHERE locked.passes = 1 AND target.identity = locked.identity
	RETURNING locked.n
)
SELECT string_agg(CASE
	WHEN identity = ANY (ARRAY(SELECT identity FROM inserted WHERE is_empty)) THEN 'e'` + groupVerdicts

const groupVerdicts = `
	WHEN n IN (SELECT n FROM changed) THEN 'c'
	WHEN n NOT IN (SELECT n FROM locked) AND ` + rowExists + ` THEN 'l'
	ELSE 'a'
END, '' ORDER BY n) FROM input`

// verdict is what a group's statement has done with one row.
type verdict byte

const (
	verdictChanged verdict = 'c'
	verdictEmpty   verdict = 'e' // a claim has inserted the row, so there is nothing to load
	verdictLocked  verdict = 'l' // nothing, because another transaction has locked the row
	verdictAlone   verdict = 'a' // nothing: a statement for only this row must find out why
)

// groupLoad also takes the size of the largest value. It returns a JSON array, which has null for a
// row that is missing or larger.
const groupLoad = `SELECT json_agg((
	SELECT json_build_object('epoch', epoch, 'version', version, 'value', value::text) FROM berth_state
	WHERE identity = input.identity AND coalesce(octet_length(value::text), 0) <= $2
) ORDER BY n)::text FROM json_array_elements_text($1::text::json) WITH ORDINALITY AS input (identity, n)
WHERE true ` + tableCheck

// groupRow is an element of these statements' JSON arrays.
type groupRow struct {
	Identity  string  `json:"identity"`
	Epoch     int64   `json:"epoch"`
	Version   int64   `json:"version,omitempty"`
	Confirmed int64   `json:"confirmed"`
	Value     *string `json:"value,omitempty"`
}
