//go:build linux

package database

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

const pgBouncerConfig = `[databases]
postgres = host=%s user=fence connect_query='SET search_path = %s'
[pgbouncer]
unix_socket_dir = %s
auth_type = any
pool_mode = transaction
default_pool_size = 1
ignore_startup_parameters = search_path, extra_float_digits
`

// behindPgBouncer returns a machine whose transactions all share one session of the server.
func behindPgBouncer(t *testing.T, site *site) *machine {
	postgres := servers["postgres"].command()
	dir := filepath.Join(postgres.Dir, site.namespace)
	check(t, os.Mkdir(dir, 0o700))
	check(t, os.Chmod(dir, 0o777)) // it runs as the database's user
	config := filepath.Join(dir, "pgbouncer.ini")
	check(t, os.WriteFile(config, fmt.Appendf(nil, pgBouncerConfig, postgres.Dir, site.namespace, dir), 0o644))

	command := exec.Command("/usr/sbin/pgbouncer", config)
	command.SysProcAttr, command.Dir = new(*postgres.SysProcAttr), dir
	stop, err := start(command, syscall.SIGKILL)
	check(t, err)
	t.Cleanup(stop)

	m := site.machine(t)
	m.socket.Store(new(filepath.Join(dir, ".s.PGSQL.6432")))
	// Without these, the drivers prepare a statement in one transaction, and run it in another.
	m.source += map[string]string{"pgx": "&default_query_exec_mode=exec", "postgres": "&binary_parameters=yes"}[m.driver]
	db := m.db(t)
	proctest.Await(t, "PgBouncer", func() bool { return db.Ping() == nil })
	return m
}

func testGroupsBehindPgBouncer(t *testing.T, site *site) {
	const keys = 100
	m := behindPgBouncer(t, site)
	storeAndLoad(t, site.open(t, m), keys)
	var commits int
	var lockTimeout string
	const query = "SELECT count(DISTINCT xmin::text), current_setting('lock_timeout') FROM berth_state WHERE identity LIKE '%/%'"
	check(t, m.db(t).QueryRow(query).Scan(&commits, &lockTimeout))
	if commits == keys || lockTimeout != "0" {
		t.Errorf("got %d commits and lock_timeout %s, want fewer than %d and an unchanged session", commits, lockTimeout, keys)
	}
}
