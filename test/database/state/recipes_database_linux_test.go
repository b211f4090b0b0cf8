package state

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// driverSamples has a service for each row of the manual's table of connections. Each function
// returns one of the manual's services, with that driver and the given settings.
var driverSamples = map[string]func(t *testing.T, settings string) sample{
	"pg": func(t *testing.T, settings string) sample {
		s := expressSample(manualSection(t, "Express"))
		s.code = replace(t, s.code, "DATABASE_URL }", "DATABASE_URL, "+settings+" }")
		return s
	},
	"mysql2": func(t *testing.T, settings string) sample {
		s := expressSample(manualSection(t, "Express"))
		s.code = replace(t, s.code, `pg from "pg"`, `mysql from "mysql2"`)
		s.code = replace(t, s.code, "new pg.Pool({ connectionString", "mysql.createPool({ uri")
		s.code = replace(t, s.code, "DATABASE_URL }", "DATABASE_URL, "+settings+" }")
		return s
	},
	"asyncpg": func(t *testing.T, settings string) sample {
		s := fastAPISample(manualSection(t, "FastAPI"))
		s.code = replace(t, s.code, ") as pool", ", "+settings+") as pool")
		return s
	},
	"psycopg": func(t *testing.T, settings string) sample {
		return flaskWith(t, "connect = partial(connect, "+settings+")")
	},
	"PyMySQL": func(t *testing.T, settings string) sample {
		return flaskWith(t, `import pymysql, urllib.parse
u = urllib.parse.urlparse(url)
connect = partial(pymysql.connect, host=u.hostname, port=u.port, user=u.username, database=u.path[1:], `+settings+")")
	},
}

// flaskWith returns the manual's Flask service, with code that runs before it opens its State.
func flaskWith(t *testing.T, code string) sample {
	s := flaskSample(manualSection(t, "Flask and Django"))
	s.code = replace(t, s.code, "\ncarts = ", "\n"+code+"\ncarts = ")
	return s
}

func connectionRecipes(t *testing.T, s *section, d databases) {
	for driver, sampleWith := range driverSamples {
		cells := s.row(driver)
		timeouts, forPgBouncer := cells[0], cells[1]
		server := d.postgres
		if driver == "mysql2" || driver == "PyMySQL" {
			server = d.mysql
		}
		t.Run(driver+" in a failover", func(t *testing.T) {
			t.Parallel()
			p := newProjectOn(t, server)
			sampleWith(t, timeouts).serveIn(p)
			p.survivesFailover()
		})
		if server != d.postgres {
			continue
		}
		t.Run(driver+" behind PgBouncer", func(t *testing.T) {
			t.Parallel()
			p := newProjectOn(t, server)
			p.connect(startPgBouncer(t, server), server.user)
			sampleWith(t, strings.Trim(timeouts+","+forPgBouncer, ",")).serveIn(p)
			var items []string
			for range 10 { // psycopg prepares a statement after five runs
				items = append(items, "tea")
				p.wantItems("POST", "tea", items...)
			}
		})
	}
}

// tableRecipes runs each migration, and then services whose role has only its grants.
func tableRecipes(t *testing.T, s *section, d databases) {
	for _, tt := range []struct {
		server      *database
		sqlDriver   string
		source      string // of the project's database
		stateDriver []string
	}{
		{d.postgres, "postgres", "host=" + filepath.Dir(d.postgres.socket) + " port=5432 user=test sslmode=disable dbname=%s", []string{"pg", "psycopg"}},
		{d.mysql, "mysql", "root@unix(" + d.mysql.socket + ")/%s?multiStatements=true", []string{"mysql2", "PyMySQL"}},
	} {
		p := newProjectOn(t, tt.server)
		db, err := sql.Open(tt.sqlDriver, fmt.Sprintf(tt.source, p.schema))
		p.Must(err)
		_, err = db.Exec("CREATE USER app;\n" + s.block("sql"))
		p.Must(err)
		p.Must(db.Close())

		p.connect(tt.server, "app")
		var items []string
		for _, driver := range tt.stateDriver {
			stop := driverSamples[driver](t, "").serveIn(p)
			items = append(items, driver)
			p.wantItems("POST", driver, items...)
			stop()
		}
	}
}

// pgBouncerConfig resets the session after each transaction, as if each ran on another connection.
const pgBouncerConfig = `[databases]
* = host=%s user=%s
[pgbouncer]
unix_socket_dir = %s
auth_type = any
pool_mode = transaction
server_reset_query_always = 1
`

func startPgBouncer(t *testing.T, postgres *database) *database {
	dir := socketDir(t)
	l := proctest.New(t)
	l.Must(os.Chmod(dir, 0o777))
	config := filepath.Join(dir, "pgbouncer.ini")
	l.Must(os.WriteFile(config, fmt.Appendf(nil, pgBouncerConfig, filepath.Dir(postgres.socket), postgres.user, dir), 0o644))
	command := []string{"/usr/sbin/pgbouncer", config}
	if os.Getuid() == 0 { // which it rejects
		command = append(command, "--user", "postgres")
	}
	l.Command("pgbouncer", command...).Start()
	bouncer := &database{socket: filepath.Join(dir, ".s.PGSQL.6432")}
	l.AwaitListener("unix", bouncer.socket)
	return bouncer
}

// startMariaDBWithGrants is slower than startMariaDB, because it creates the system tables.
func startMariaDBWithGrants(t *testing.T) *database {
	dir := socketDir(t)
	l := proctest.New(t)
	options := []string{"--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=2"}
	install := l.Command("install", proctest.MySQLCommand("mariadb-install-db", dir, options...)...)
	install.Cmd.Args = append(install.Cmd.Args, "--skip-test-db", "--force", "--auth-root-authentication-method=normal")
	if status := install.Start().Status(); status != 0 {
		t.Fatalf("mariadb-install-db has exited with status %d", status)
	}

	d := &database{socket: filepath.Join(dir, "socket"), user: "root"}
	server := l.Command("mariadb", proctest.MySQLCommand(proctest.MariaDB, dir, options...)...)
	server.Cmd.Args = append(server.Cmd.Args, "--socket="+d.socket, "--skip-networking", "--user=root")
	server.Start()
	d.open(l, "mysql", "root@unix("+d.socket+")/")
	l.Await("MariaDB", d.Ping)
	return d
}

// socketDir returns a temporary directory whose path is short enough for a Unix socket.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "recipe-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
