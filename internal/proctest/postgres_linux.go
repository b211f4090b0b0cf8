package proctest

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// StartPostgres starts a private server on a Unix socket, and returns its connection string. The
// test runs as root, which PostgreSQL rejects, so the server runs as the user postgres. It makes no
// syncs, unless settings has "fsync=on".
func StartPostgres(t testing.TB, settings ...string) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	account, err := user.Lookup("postgres")
	if err != nil || len(found) == 0 {
		t.Fatalf("PostgreSQL is missing (%v): make databases installs it", err)
	}
	bin := found[len(found)-1]
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	dir, err := os.MkdirTemp("", "postgres-") // the parent of t.TempDir is closed to other users
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chown(dir, uid, gid); err != nil {
		t.Fatal(err)
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(bin, program), append(args, "-D", filepath.Join(dir, "data"))...)
		c.Dir = dir
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, Pdeathsig: syscall.SIGINT}
		return c
	}
	if out, err := command("initdb", "-U", "test", "--auth=trust", "--no-sync", "--encoding=UTF8", "--no-locale").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := command("postgres", "-k", dir, "-p", "5432", "-c", "listen_addresses=", "-c", "fsync=off")
	for _, setting := range settings {
		server.Args = append(server.Args, "-c", setting)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})

	Await(t, "PostgreSQL does not respond", func() bool {
		return exec.Command(filepath.Join(bin, "pg_isready"), "--host", dir, "--port", "5432").Run() == nil
	})
	return "host=" + dir + " port=5432 user=test dbname=postgres sslmode=disable"
}
