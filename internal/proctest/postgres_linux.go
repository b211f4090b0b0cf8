package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// StartPostgres starts a private server on a Unix socket, and returns its connection string. It makes
// no syncs, unless settings has "fsync=on".
func StartPostgres(t testing.TB, settings ...string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "postgres-") // the parent of t.TempDir is closed to other users
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	postgres, err := InitPostgres(dir, "test")
	if err != nil {
		t.Fatal(err)
	}
	server := postgres.Server(settings...)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})

	Await(t, "PostgreSQL does not respond", func() bool {
		return postgres.command("pg_isready", "--host", dir, "--port", "5432").Run() == nil
	})
	return "host=" + dir + " port=5432 user=test dbname=postgres sslmode=disable"
}

// Postgres is the directory of a private PostgreSQL server, for tests that start and stop it themselves.
type Postgres struct {
	dir, bin string
	account  *syscall.Credential // nil for the test's own
}

// InitPostgres creates a database in dir, whose superuser needs no password. PostgreSQL rejects root,
// so in that case dir and the server belong to the user postgres.
func InitPostgres(dir, superuser string) (*Postgres, error) {
	bin, err := findPostgres()
	if err != nil {
		return nil, fmt.Errorf("find PostgreSQL, which make databases installs: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	p := &Postgres{dir: dir, bin: bin}
	if os.Getuid() == 0 {
		if p.account, err = chownToPostgres(dir); err != nil {
			return nil, err
		}
	}
	initdb := p.command("initdb", "-D", "data", "-U", superuser, "--auth=trust", "--no-sync", "--encoding=UTF8", "--no-locale")
	if out, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w\n%s", err, out)
	}
	return p, nil
}

// Server returns the command of a server whose Unix socket is in the directory. SIGINT stops it.
func (p *Postgres) Server(settings ...string) *exec.Cmd {
	server := p.command("postgres", "-D", "data", "-k", p.dir, "-p", "5432", "-c", "listen_addresses=", "-c", "fsync=off")
	for _, setting := range settings {
		server.Args = append(server.Args, "-c", setting)
	}
	return server
}

func (p *Postgres) command(program string, args ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(p.bin, program), args...)
	c.Dir = p.dir
	c.SysProcAttr = &syscall.SysProcAttr{Credential: p.account, Pdeathsig: syscall.SIGINT}
	return c
}

// findPostgres returns the directory of the server's programs, which Debian keeps off the PATH.
func findPostgres() (string, error) {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1]), nil
	}
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		return "", err
	}
	initdb, err = filepath.EvalSymlinks(initdb) // PATH may have links to only some programs
	return filepath.Dir(initdb), err
}

func chownToPostgres(dir string) (*syscall.Credential, error) {
	account, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, _ := strconv.Atoi(account.Uid) // on Linux, both are numbers
	gid, _ := strconv.Atoi(account.Gid)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, os.Chown(dir, uid, gid)
}
