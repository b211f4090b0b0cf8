-- Creates the table of the newest token of each resource, unless it exists. Never delete a row: a
-- resource without one accepts any token.
--
-- In PostgreSQL, IF NOT EXISTS fails if another session is creating the table, so a DO block catches
-- those errors. SQLite needs no such block and skips its two lines: it does not nest comments, so it
-- reads each of them as a block comment and a line comment. Keep the line breaks.
/* /* PostgreSQL only */ -- */ DO $$ BEGIN
CREATE TABLE IF NOT EXISTS berth_fence (resource TEXT PRIMARY KEY, epoch BIGINT NOT NULL)
/* /* PostgreSQL only */ -- */ ; EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN NULL; END $$
/* A semicolon may follow on this line. */
