//go:build system && linux

package main

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

func TestThreeProcesses_PostgreSQL(t *testing.T) {
	testThreeProcesses(t, "-postgres", startPostgres(t))
}

// startPostgres starts a private server on a Unix socket, and returns its connection string. The
// test runs as root, which PostgreSQL rejects, so the server runs as the user postgres.
func startPostgres(t *testing.T) string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	account, err := user.Lookup("postgres")
	if err != nil || len(found) == 0 {
		t.Fatalf("PostgreSQL is missing (%v): make databases installs it", err)
	}
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	dir, err := os.MkdirTemp("", "cart-") // the parent of t.TempDir is closed to other users
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chown(dir, uid, gid); err != nil {
		t.Fatal(err)
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(found[len(found)-1], program), append(args, "-D", filepath.Join(dir, "data"))...)
		c.Dir = dir
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, Pdeathsig: syscall.SIGINT}
		return c
	}
	if out, err := command("initdb", "-U", "cart", "--auth=trust", "--no-sync", "--encoding=UTF8", "--no-locale").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := command("postgres", "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	})

	source := "host=" + dir + " user=cart dbname=postgres sslmode=disable"
	db, err := openPostgres(source)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if err := db.Ping(); err == nil {
			return source
		} else if time.Now().After(deadline) {
			t.Fatalf("PostgreSQL does not respond: %v", err)
		}
	}
}
