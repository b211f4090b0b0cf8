-- Creates the table of the newest token of each resource, unless it exists. Never delete a row: a
-- resource without one accepts any token.
--
-- In PostgreSQL, IF NOT EXISTS fails if another session is creating the table, so a DO block retries
-- for up to ten seconds. Even after that session's commit, others may not find the table until it has
-- released its locks. pg_relation_size waits for that, and needs no privilege.
--
-- SQLite needs no such block and skips its lines: it does not nest comments, so it reads each of them
-- as a block comment and a line comment. Keep the line breaks.
/* /* PostgreSQL only */ -- */ DO $$ BEGIN FOR attempt IN 1..1000 LOOP BEGIN
CREATE TABLE IF NOT EXISTS berth_fence (resource TEXT PRIMARY KEY, epoch BIGINT NOT NULL)
/* /* PostgreSQL only */ -- */ ; PERFORM pg_relation_size(to_regclass('berth_fence')); RETURN;
/* /* PostgreSQL only */ -- */ EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN PERFORM pg_sleep(0.01);
/* /* PostgreSQL only */ -- */ END; END LOOP; END $$
/* A semicolon may follow on this line. */
