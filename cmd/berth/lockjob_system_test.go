//go:build system && linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/proctest"
)

// nobodyID is the user and group that system tests use to run berth without privileges.
const nobodyID = 65534

// publicDir returns a directory that every user can write to, with a copy of berth in it.
func publicDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "berth-public-") // t.TempDir is below a private directory
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if out, err := exec.Command("install", "-m", "755", executable, filepath.Join(dir, "berth")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The command's pid may be reused while berth waits for the rest of the job.
func TestLockRun_PIDReuse(t *testing.T) {
	// Any new process or thread on the machine can get that pid first, and keep it. So each attempt
	// needs a new job.
	const attemptsMax = 20
	for range attemptsMax {
		j := newLockJob(t, `exec berth lock run outer --grace 1m -- sh -c 'echo $$ >command; ./work stubborn & wait'`).start()
		pid := j.pid("command")
		j.signal(syscall.SIGTERM)
		j.await("the command is reaped", func() bool { return syscall.Kill(pid, 0) != nil })
		isReused := startWithPID(t, pid)
		j.signal(syscall.SIGUSR1)
		if err := os.Remove(j.path("worker")); err != nil {
			t.Fatal(err)
		}
		j.await("berth has exited", j.hasExited)
		if !isReused {
			continue
		}
		if !proctest.Runs(pid) {
			t.Error("berth has killed a process that it did not start")
		}
		return
	}
	t.Fatalf("could not reuse the command's pid in %d attempts", attemptsMax)
}

// startWithPID starts a process that lasts until the test ends, and reports whether it has got the pid.
func startWithPID(t *testing.T, pid int) bool {
	if err := os.WriteFile("/proc/sys/kernel/ns_last_pid", fmt.Append(nil, pid-1), 0); err != nil {
		t.Fatal(err)
	}
	other := exec.Command("sleep", "1000")
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = other.Process.Kill(), other.Wait() })
	return other.Process.Pid == pid
}

// berth cannot signal another user's process, as under sudo, so it keeps the lock while that runs.
func TestLockRun_OtherUser(t *testing.T) {
	const sudo = `setpriv --reuid 65533 env -i sh -c 'echo $$ >worker; read x'`
	for name, tt := range map[string]struct {
		args   string
		lose   bool
		status int
	}{
		"command":   {args: sudo, status: 1}, // of read
		"child":     {args: `sh -c '"$@"; true' - ` + sudo, status: 143},
		"lock lost": {args: "--ttl 2s " + sudo, lose: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec ./berth lock run outer "+tt.args)
			stdin, finish := pipe(t)
			j.cmd.Dir, j.cmd.Stdin = publicDir(t), stdin
			j.cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobodyID, Gid: nobodyID}
			j.cmd.SysProcAttr.AmbientCaps = []uintptr{unix.CAP_SETUID}
			j.start()
			printed := func(s string) func() bool {
				return func() bool { return strings.Contains(j.read("output"), s) }
			}
			if tt.lose {
				j.broken.Store(true)
				j.await("berth has exited", j.hasExited)
				if j.cmd.ProcessState.ExitCode() != cli.ExitLost || j.closed.Load() != 0 || !printed("cannot be killed")() {
					t.Errorf("berth: %v after closing %d sessions, want the status of a lost lock, no closed session and a warning", j.cmd.ProcessState, j.closed.Load())
				}
				return
			}
			j.signal(syscall.SIGTSTP)
			j.await("berth refuses to suspend", printed("not suspended"))
			j.signal(syscall.SIGTERM)
			j.await("berth waits for the job", printed("keeping the lock"))
			_ = finish.Close()
			j.wantExclusion(tt.status)
		})
	}
}
