package state

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"

	"github.com/berth/berth/internal/proctest"
)

// database is a private server, which listens only on a Unix socket.
type database struct {
	*sql.DB
	socket, user string
	start, stop  func()
}

// databases has a server for each protocol. That of MySQL is MariaDB, except in [TestTraps_MySQL].
type databases struct{ postgres, mysql *database }

func startDatabases(t *testing.T) databases { return databases{startPostgres(t), startMariaDB(t)} }

func startPostgres(t testing.TB) *database {
	l := proctest.New(t)
	dir, err := os.MkdirTemp("", "postgres-") // the parent of t.TempDir is closed to other users
	l.Must(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	postgres, err := proctest.InitPostgres(dir, "test")
	l.Must(err)

	d := &database{socket: filepath.Join(dir, ".s.PGSQL.5432"), user: "test"}
	d.open(l, "postgres", "host="+dir+" port=5432 user=test dbname=postgres sslmode=disable")
	d.start = func() {
		server := postgres.Server("max_connections=500")
		l.Must(server.Start())
		d.stop = func() {
			_ = server.Process.Signal(syscall.SIGINT)
			_ = server.Wait()
		}
		l.Await("PostgreSQL", d.Ping)
	}
	t.Cleanup(func() { d.stop() })
	d.start()
	return d
}

func startMariaDB(t testing.TB) *database {
	dir, err := os.MkdirTemp("", "mariadb-") // the path of a socket must be short
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	l := proctest.New(t) // kills the server before that cleanup
	l.Must(err)
	l.Must(os.Mkdir(filepath.Join(dir, "test"), 0o755)) // the schema

	d := &database{socket: filepath.Join(dir, "socket"), user: "root"}
	d.open(l, "mysql", "root@unix("+d.socket+")/test")
	command := proctest.MySQLCommand(proctest.MariaDB, dir, "--socket="+d.socket,
		"--skip-networking", "--skip-grant-tables", "--user=root", "--max-connections=500", "--log-warnings=0",
		"--innodb-log-file-size=32M", "--innodb-flush-log-at-trx-commit=2")
	d.start = func() {
		server := l.Command("mariadb", command...).Start()
		d.stop = func() {
			server.Signal(syscall.SIGTERM)
			server.Status()
		}
		l.Await("MariaDB", d.Ping)
	}
	d.start()
	return d
}

// mysqld is MySQL itself, which `make statetools` installs.
var mysqld = proctest.RepoPath(".ci/cache/conda/bin/mysqld")

// unprivilegedUser is a user of MySQL who has privileges only in the schema test.
const unprivilegedUser = "app"

const setupOfMySQL = `CREATE DATABASE test;
CREATE USER %[1]s;
GRANT CREATE, SELECT, INSERT, UPDATE ON test.* TO %[1]s;
`

func startMySQL(t *testing.T) *database {
	dir := socketDir(t)
	l := proctest.New(t)
	command := proctest.MySQLCommand(mysqld, dir, "--user=root", "--log-error-verbosity=1",
		"--skip-log-bin", "--auto-generate-certs=OFF",
		"--innodb-redo-log-capacity=32M", "--innodb-flush-log-at-trx-commit=2", "--innodb-doublewrite=OFF")
	install := l.Command("install", slices.Concat(command, []string{"--initialize-insecure"})...).Start()
	<-install.Done() // it is slow on a busy machine
	if status := install.Status(); status != 0 {
		t.Fatalf("mysqld --initialize-insecure has exited with status %d", status)
	}

	setup := filepath.Join(dir, "setup.sql")
	l.Must(os.WriteFile(setup, fmt.Appendf(nil, setupOfMySQL, unprivilegedUser), 0o644))
	d := &database{socket: filepath.Join(dir, "socket"), user: "root"}
	d.open(l, "mysql", "root@unix("+d.socket+")/test")
	serve := []string{"--socket=" + d.socket, "--skip-networking", "--mysqlx=OFF", "--max-connections=500", "--init-file=" + setup}
	l.Command("mysql", slices.Concat(command, serve)...).Start()
	l.Await("MySQL", d.Ping)
	return d
}

func (d *database) open(l *proctest.Lab, driver, source string) {
	db, err := sql.Open(driver, source)
	l.Must(err)
	l.T.Cleanup(func() { _ = db.Close() })
	db.SetMaxIdleConns(0) // a restart would break them
	d.DB = db
}

// Many tests start a server at the same time. This one is not parallel, because it sets TMPDIR.
func TestMariaDB_KeepsTemporaryTablesOfOthers(t *testing.T) {
	shared := socketDir(t)
	t.Setenv("TMPDIR", shared)
	table := filepath.Join(shared, "#sql-temptable-1.MAI")
	if err := os.WriteFile(table, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	startMariaDB(t)
	if _, err := os.Stat(table); err != nil {
		t.Errorf("another server's table: %v", err)
	}
}
