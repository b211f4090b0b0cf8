//go:build linux

package bench

import (
	"database/sql"
	"os"
	"slices"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/internal/proctest"
)

// database is a server that syncs each commit, and has the tables of the stateless services.
// It runs below the thread that has started it, so it has that thread's slow disk.
type database struct {
	db               *sql.DB
	driver, source   string
	statelessOptions string // follow the source of a stateless service
	selectCounts     string // for [openloop.QueryCounts]
}

// open waits for the server, and runs the statements of a schema.
func (d *database) open(l *proctest.Lab, schema ...string) {
	var err error
	d.db, err = sql.Open(d.driver, d.source)
	l.Must(err)
	l.T.Cleanup(func() { _ = d.db.Close() })
	l.Await("the database", d.db.Ping)
	for _, statement := range schema {
		_, err := d.db.Exec(statement)
		l.Must(err)
	}
}

func startPostgres(l *proctest.Lab) database {
	d := database{driver: "pgx", source: proctest.StartPostgres(l.T, "fsync=on", "max_connections=900")}
	d.selectCounts = `SELECT substr(identity, length($1) + 1), coalesce(count, 0) FROM (
		SELECT identity, count FROM counts
		UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM documents
		UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM berth_state
	) AS carts WHERE starts_with(identity, $1)`
	d.open(l,
		`CREATE TABLE documents (identity text COLLATE "C" PRIMARY KEY, value text)`,
		`CREATE TABLE counts (identity text COLLATE "C" PRIMARY KEY, count bigint, items text)`)
	return d
}

// startMySQL starts MySQL itself, which `make bench-app` installs. It has no table for the variant oneStatement.
// Without a binary log, a commit has one sync, as in PostgreSQL.
func startMySQL(l *proctest.Lab) database {
	dir, err := os.MkdirTemp("", "mysql-") // the path of a socket must be short
	l.Must(err)
	l.T.Cleanup(func() { _ = os.RemoveAll(dir) })
	command := proctest.MySQLCommand(proctest.RepoPath(".ci/cache/conda/bin/mysqld"), dir,
		"--user=root", "--skip-log-bin", "--performance-schema=OFF", "--auto-generate-certs=OFF")
	if status := l.Command("install", slices.Concat(command, []string{"--initialize-insecure"})...).Start().Status(); status != 0 {
		l.T.Fatalf("mysqld --initialize-insecure has exited with status %d", status)
	}
	l.Must(os.WriteFile(l.Path("setup.sql"), []byte("CREATE DATABASE carts;\n"), 0o600))
	server := l.Command("mysql", append(command, "--socket="+dir+"/socket", "--skip-networking", "--mysqlx=OFF",
		"--max-connections=900", "--init-file="+l.Path("setup.sql"))...)
	l.Must(server.StartOnThisThread())
	l.T.Cleanup(server.Kill)

	d := database{driver: "mysql", source: "root@unix(" + dir + "/socket)/carts"}
	// At the default level, the lock of a missing row covers a gap, so the first writes of two keys can deadlock.
	d.statelessOptions = "?transaction_isolation=%27READ-COMMITTED%27"
	d.selectCounts = `SELECT substr(identity, length(prefix) + 1), coalesce(json_value(convert(value USING utf8mb4), '$.Count'), 0) FROM (
		SELECT identity, value FROM documents UNION ALL SELECT identity, value FROM berth_state
	) AS carts, (SELECT convert(?, BINARY) AS prefix) AS parameter WHERE left(identity, length(prefix)) = prefix`
	d.open(l, "CREATE TABLE documents (identity VARBINARY(577) PRIMARY KEY, value MEDIUMBLOB)")
	return d
}
