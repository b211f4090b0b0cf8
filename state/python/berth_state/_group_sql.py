"""PostgreSQL's statements for groups of rows. They follow those of Go's sqlstate.

Each takes a JSON array with the arguments of several statements for one row. For each row that is
not locked, it returns n, the position in that array, whether the row is done, and the columns of a
load.

No two of them can deadlock. They skip the rows that are locked. Only an insert waits, for another
insert of the same identity. Inserts come first, and all processes make them in the same order.
lock_timeout limits that wait, and any that an application's trigger or index adds.

They reach the table through subqueries for one identity, and "passes = 1" makes the planner expect
one row. With a plain join, it would scan the table while that is small, and keep that plan.
"""

import re

from ._limits import GROUP_VALUE_LENGTH_MAX
from ._sql import POSTGRES_ID, Statement, postgres_has_commit

_ELEMENTS = "jsonb_array_elements(%s::text::jsonb) WITH ORDINALITY AS element (args, n)"
_WITH_LOCK_TIMEOUT = "WHERE (SELECT set_config('lock_timeout', '50', true)) IS NOT NULL"
_OWN_ROW = """FROM "{table}" WHERE identity = input.identity LIMIT 1"""
_LOCKED_ROW = f"""LATERAL (SELECT epoch, version, value {_OWN_ROW}
    FOR NO KEY UPDATE SKIP LOCKED) AS stored"""

# True if nothing in the database runs for each statement or transaction on the table. A foreign key
# has triggers, a view has a rule, and a further column can have a default such as now().
#
# A statement gets its locks before it takes its snapshot, so it sees a trigger that was added while
# it waited. That holds only for READ COMMITTED.
_IS_PLAIN = """(SELECT relkind = 'r' AND relnatts = 4
        AND NOT (relhastriggers OR relhasrules OR relrowsecurity OR relhassubclass)
        AND current_setting('transaction_isolation') = 'read committed'
    FROM pg_catalog.pg_class WHERE oid = '"{table}"'::regclass)"""

# Makes a statement fail unless the table is plain. To change no row would not do, because a trigger
# FOR EACH STATEMENT fires even then. Plain SQL cannot raise an error, so an invalid cast does.
_GUARD = f""" AND (CASE WHEN {_IS_PLAIN} THEN 'true'
    ELSE 'berth stops sharing statements on this table' END)::boolean"""

# Returns whether a statement with the guard can succeed.
CHECK = f"""SELECT {_IS_PLAIN}
    AND has_function_privilege('set_config(text, text, boolean)', 'EXECUTE')"""

# A repeated write also passes if the row is as the first one would have left it. It then stores the
# same value again, so that its own commit waits for a synchronous standby. jsonb changes the text
# of a value, but not its meaning.
_OR_IS_STORED = """ OR stored.epoch = input.epoch AND stored.version = input.version + 1 AND CASE
    WHEN pg_typeof(stored.value) = 'jsonb'::regtype
    THEN stored.value::text::jsonb IS NOT DISTINCT FROM input.value::jsonb
    ELSE stored.value::text IS NOT DISTINCT FROM input.value END"""


def shared_statements(
    *, has_prefixes: bool, checks_table: bool, is_repeated: bool
) -> dict[Statement, str]:
    guard = _GUARD if checks_table else ""
    or_else = _OR_IS_STORED if is_repeated else ""
    # PostgreSQL assigns json to a column of text, json or jsonb, but text only to the first. With a
    # header or the number of its steps, a row is no JSON.
    value = "locked.value" if has_prefixes else "locked.value::json"
    has_commit = postgres_has_commit("args->>4", "(args->>5)::bigint", "(args->>6)::bigint")
    has_cause = f"(args->>4 IS NULL OR {has_commit})" if has_prefixes else "true"
    return {
        # A row with a later epoch is done too, and so is one in another table. The load that
        # follows reports it.
        "claim": f"""WITH input AS (
                SELECT n, args->>0 AS identity, (args->>1)::bigint AS epoch,
                    (args->>2)::bigint IN (0, {POSTGRES_ID}) AS is_own
                FROM {_ELEMENTS} {_WITH_LOCK_TIMEOUT}{guard}
            ), inserted AS (
                INSERT INTO "{{table}}" (identity, epoch, version)
                SELECT identity, epoch, 0 FROM input
                WHERE is_own AND (SELECT true {_OWN_ROW}) IS NULL
                ORDER BY identity COLLATE "C"
                ON CONFLICT (identity) DO NOTHING RETURNING identity
            ), locked AS (
                SELECT input.*, (is_own AND stored.epoch < input.epoch)::int AS passes
                FROM input, {_LOCKED_ROW}
            ), changed AS (
                UPDATE "{{table}}" AS target SET epoch = locked.epoch
                FROM locked WHERE passes = 1 AND target.identity = locked.identity
            )
            SELECT n, true FROM inserted JOIN input USING (identity)
            UNION ALL SELECT n, true FROM locked
            UNION ALL SELECT n, true FROM input WHERE is_own IS NOT TRUE""",
        "load": f"""SELECT n, stored.epoch IS NOT NULL,
                stored.epoch, stored.version, stored.value::text
            FROM (SELECT n, args->>0 AS identity FROM {_ELEMENTS} WHERE true{guard}) AS input
            LEFT JOIN LATERAL (SELECT epoch, version, value {_OWN_ROW}) AS stored
            ON coalesce(octet_length(stored.value::text), 0) <= {GROUP_VALUE_LENGTH_MAX}""",
        "write": f"""WITH input AS (
                SELECT n, args->>0 AS value, args->>1 AS identity, (args->>2)::bigint AS epoch,
                    (args->>3)::bigint AS version, {has_cause} AS has_cause
                FROM {_ELEMENTS} {_WITH_LOCK_TIMEOUT}{guard}
            ), locked AS (
                SELECT input.*,
                    ((stored.epoch = input.epoch AND stored.version = input.version{or_else})
                    AND has_cause)::int AS passes
                FROM input, {_LOCKED_ROW}
            ), changed AS (
                UPDATE "{{table}}" AS target
                SET value = {value}, version = locked.version + 1
                FROM locked WHERE passes = 1 AND target.identity = locked.identity RETURNING n
            )
            SELECT n, n IN (SELECT n FROM changed) FROM locked""",
    }


# The codes that concern all rows: a failed connection or server, a read-only one (25), and a
# missing table or column (42). Some can follow the commit.
# 40003 is "statement completion unknown".
_FAILURES = re.compile("08|25|28|3D|40003|42P01|42703|53|57P|58|XX")


def is_rejection(error: BaseException | None) -> bool:
    """Reports whether PostgreSQL has rolled a statement back, perhaps for only one of its rows."""
    sqlstate = getattr(error, "sqlstate", None)
    return sqlstate is not None and not _FAILURES.match(sqlstate)


def is_lock_timeout(error: BaseException | None) -> bool:
    return getattr(error, "sqlstate", None) == "55P03"


def is_denied(error: BaseException | None) -> bool:
    return getattr(error, "sqlstate", None) == "42501"
