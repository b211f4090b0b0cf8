package sqlstate

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// dialect has the statements for one kind of database.
type dialect struct {
	create string
	claim  string // takes identity and epoch
	load   string // takes identity
	write  string // takes value, version, identity, epoch, and version again
	// concurrency limits a store's statements in flight, unless its pool has a limit. By default,
	// database/sql opens connections until the server rejects them.
	concurrency int
}

var postgres = dialect{
	create: `CREATE TABLE IF NOT EXISTS berth_state (identity TEXT COLLATE "C" PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value TEXT)`,
	claim: `INSERT INTO berth_state (identity, epoch, version) VALUES ($1, $2, 0)
		ON CONFLICT (identity) DO UPDATE SET epoch = excluded.epoch WHERE berth_state.epoch < excluded.epoch`,
	load:        `SELECT epoch, version, value FROM berth_state WHERE identity = $1`,
	write:       `UPDATE berth_state SET value = $1, version = $2 WHERE identity = $3 AND epoch = $4 AND version < $5`,
	concurrency: 16,
}

var sqlite = dialect{
	create:      `CREATE TABLE IF NOT EXISTS berth_state (identity TEXT PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value TEXT)`,
	claim:       postgres.claim,
	load:        postgres.load,
	write:       postgres.write,
	concurrency: 1,
}

// MySQL's text types ignore trailing spaces, and replace what their character set lacks.
var mysql = dialect{
	create: `CREATE TABLE IF NOT EXISTS berth_state (identity VARBINARY(577) PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value MEDIUMBLOB) ENGINE = InnoDB`,
	claim: `INSERT INTO berth_state (identity, epoch, version) VALUES (?, ?, 0)
		ON DUPLICATE KEY UPDATE epoch = GREATEST(epoch, VALUES(epoch))`,
	load:        `SELECT epoch, version, value FROM berth_state WHERE identity = ?`,
	write:       `UPDATE berth_state SET value = ?, version = ? WHERE identity = ? AND epoch = ? AND version < ?`,
	concurrency: 16,
}

// detect queries the database for its kind. The driver's type would not do, because it may be wrapped.
func detect(ctx context.Context, db *database) (*dialect, error) {
	var version string
	if err := db.query(ctx, "SELECT version()", nil, &version); err != nil {
		if db.query(ctx, "SELECT sqlite_version()", nil, &version) != nil {
			return nil, err
		}
		return &sqlite, nil
	}
	if strings.HasPrefix(version, "PostgreSQL") {
		return &postgres, nil
	}
	var autocommit bool
	if err := db.query(ctx, "SELECT @@autocommit", nil, &autocommit); err != nil {
		return nil, fmt.Errorf("unsupported database %.80q: must be PostgreSQL, MySQL, MariaDB or SQLite: %w", version, err)
	}
	if !autocommit {
		return nil, errors.New("autocommit is off, so no write would be committed: add autocommit=1 to the data source name")
	}
	return &mysql, nil
}

// ensureTable needs no permission to create tables if the table exists.
func (d *dialect) ensureTable(ctx context.Context, db *database) error {
	const probe = "SELECT count(*) FROM berth_state WHERE identity = '' AND epoch = version AND value IS NULL"
	if db.query(ctx, probe, nil, new(int64)) == nil {
		return nil
	}
	_, createErr := db.exec(ctx, d.create) // PostgreSQL fails if another session has just created it
	if err := db.query(ctx, probe, nil, new(int64)); err != nil {
		return errors.Join(createErr, err)
	}
	return nil
}
