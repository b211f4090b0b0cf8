package compat

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// postgres is a private PostgreSQL server on a Unix socket.
type postgres struct {
	t        *testing.T
	dir, bin string
	account  *syscall.Credential // nil for the test's own
}

func startPostgres(t *testing.T) *postgres {
	dir, err := os.MkdirTemp("", "postgres-") // the parent of t.TempDir is closed to other users
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	p := &postgres{t: t, dir: dir}
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin"); len(found) > 0 { // Debian keeps it off the PATH
		p.bin = found[len(found)-1]
	}
	if os.Getuid() == 0 { // PostgreSQL rejects root
		account, err := user.Lookup("postgres")
		must(t, err)
		uid, _ := strconv.Atoi(account.Uid) // on Unix, both are numbers
		gid, _ := strconv.Atoi(account.Gid)
		p.account = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		must(t, os.Chown(dir, uid, gid))
	}
	output(t, p.command("initdb", "-D", "data", "-U", "test", "--auth=trust", "--no-sync", "--encoding=UTF8", "--no-locale"))
	server := start(t, p.command("postgres", "-D", "data", "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off"))
	t.Cleanup(func() { server.stop(syscall.SIGINT) })
	eventually(t, "start PostgreSQL", func() error { return p.command("pg_isready").Run() })
	return p
}

// newDatabase returns the variables with which each driver connects to a new database.
func (p *postgres) newDatabase(name string) []string {
	output(p.t, p.command("createdb", name))
	return append(p.variables(), "PGDATABASE="+name)
}

// query runs statements in a database, and returns their rows, with "|" between the columns.
func (p *postgres) query(database, statements string) string {
	psql := p.command("psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", "--no-align", "--tuples-only", database)
	psql.Stdin = strings.NewReader(statements)
	return strings.TrimSpace(string(output(p.t, psql)))
}

// dumpNoise matches the lines of pg_dump that are empty, or depend on its version.
var dumpNoise = regexp.MustCompile(`(?m)^((--|SET |SELECT pg_catalog|\\).*)?\n`)

// dump returns the statements that create a database's tables and rows.
func (p *postgres) dump(database string) []byte {
	return dumpNoise.ReplaceAll(output(p.t, p.command("pg_dump", "--inserts", "--no-owner", database)), nil)
}

func (p *postgres) variables() []string {
	return []string{"PGHOST=" + p.dir, "PGPORT=5432", "PGUSER=test"}
}

func (p *postgres) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.bin, program), args...)
	cmd.Dir, cmd.Env = p.dir, append(p.variables(), "PATH="+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: p.account}
	return cmd
}
