//go:build system && linux

package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/internal/testing/must"
)

const nobody = 65534

// checkOutput runs a command, and returns the submatches of a pattern in its output.
func checkOutput(t *testing.T, c *exec.Cmd, status int, pattern string) []string {
	t.Helper()
	out, err := c.CombinedOutput()
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if c.ProcessState.ExitCode() != status || match == nil {
		t.Fatalf("got %v with\n%s\nwant status %d with %q", err, out, status, pattern)
	}
	return match
}

// userDir returns a new directory in parent that belongs to an ordinary user.
func userDir(t *testing.T, parent string) string {
	dir, err := scratch.New(parent, "berth-user")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chown(dir, nobody, nobody))
	return dir
}

func TestPartitions_OrdinaryUser(t *testing.T) {
	berth := filepath.Join(userDir(t, "/tmp"), "berth")
	must.Succeed(t, proctest.Install(berth, false))
	home, tmp := userDir(t, scratch.InMemory()), userDir(t, "/tmp")
	asUser := func(program string, args ...string) *exec.Cmd {
		c := exec.CommandContext(t.Context(), program, args...)
		c.Dir, c.Env = home, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + tmp}
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		return c
	}

	t.Run("passes", func(t *testing.T) {
		match := checkOutput(t, asUser(berth, "fault", "run", "partitions", "--duration", "4s"), 0, `report: (\S+)`)
		_, err := os.Stat(filepath.Join(home, strings.TrimPrefix(match[1], home)))
		must.Succeed(t, err)
	})
	t.Run("exit status", func(t *testing.T) {
		checkOutput(t, asUser(berth, "fault", "run", "partitions", "--duration", "1s"), 2, "invalid --duration")
	})
	t.Run("refused", func(t *testing.T) {
		// A user without a mapping in its own namespace may not create another.
		c := asUser("unshare", "--user", berth, "fault", "run", "partitions")
		checkOutput(t, c, 1, `cannot be run here: .*sudo \S+ fault run partitions`)
	})
	t.Run("Ctrl-C", func(t *testing.T) {
		c := asUser(berth, "fault", "run", "partitions")
		log, err := c.StderrPipe()
		must.Succeed(t, err)
		must.Succeed(t, c.Start())
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "steady:") {
				break
			}
		}
		must.Succeed(t, syscall.Kill(-c.Process.Pid, syscall.SIGINT))
		rest, _ := io.ReadAll(log)
		if err := c.Wait(); c.ProcessState.ExitCode() != exitInterrupted || !strings.Contains(string(rest), "broken off") {
			t.Errorf("got %v with\n%s\nwant status %d with a verdict", err, rest, exitInterrupted)
		}
	})
	if left, err := filepath.Glob(filepath.Join(tmp, "berth*")); err != nil || len(left) > 0 {
		t.Errorf("TMPDIR has %v (%v), want nothing", left, err)
	}
}

// Root without CAP_SYS_ADMIN is what a container without privileges has.
func TestPartitions_WithoutNamespaces(t *testing.T) {
	c := exec.CommandContext(t.Context(), "setpriv", "--bounding-set", "-sys_admin",
		"go", "run", "./jepsen-lite/cmd/partitions", "-store", t.TempDir())
	c.Dir = "../../.."
	match := checkOutput(t, c, 0, `(?s)simulator's partitions instead.*report: (\S+)`)
	page, err := os.ReadFile(match[1])
	must.Succeed(t, err)
	if want := "All checks passed"; !strings.Contains(string(page), want) {
		t.Errorf("%s lacks %q", match[1], want)
	}
}
