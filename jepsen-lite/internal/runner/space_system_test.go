//go:build system && linux

package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// disk mounts a tmpfs of the given size in the namespace of a process that dies with the test, so
// the mount cannot leak. It needs root.
func disk(t *testing.T, size string) string {
	t.Helper()
	c := exec.Command("unshare", "--mount", "sh", "-c", "mount -t tmpfs -o size="+size+" berth-test /mnt && echo ready && read end")
	in, noIn := c.StdinPipe()
	out, noOut := c.StdoutPipe()
	must.Succeed(t, errors.Join(noIn, noOut, c.Start()))
	t.Cleanup(func() {
		_ = in.Close()
		_ = c.Wait()
	})
	if _, err := out.Read(make([]byte, 8)); err != nil {
		t.Fatalf("this test mounts a file system: %v", err)
	}
	return fmt.Sprintf("/proc/%d/root/mnt", c.Process.Pid) // short enough for sockets
}

// onDisk puts one of a run's two directories on a disk of the given size.
func onDisk(t *testing.T, c *Config, use, size string) (dir string) {
	t.Helper()
	dir = disk(t, size)
	if use == storeUse {
		c.Root = dir
		return dir
	}
	c.Root = filepath.Join(t.TempDir(), "runs")
	t.Setenv("TMPDIR", dir)
	return dir
}

// checkSpaceError checks the error of a run that ran out of space.
func checkSpaceError(t *testing.T, err error, dir, use, next string) {
	t.Helper()
	if space, ok := errors.AsType[*SpaceError](err); !ok || space.Path != dir || space.Use != use || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), next) {
		t.Errorf("Run: %v; want a SpaceError of %s that says %s", err, dir, next)
	}
}

func TestRun_NoSpaceAtStart(t *testing.T) {
	for use, next := range map[string]string{storeUse: "--store", scratchUse: "TMPDIR"} {
		t.Run(use, func(t *testing.T) {
			c := short(t)
			dir := onDisk(t, &c, use, "1m")
			_, err := Run(t.Context(), c)
			checkSpaceError(t, err, dir, use, next)
			if left := names(t, dir, c.Root); len(left) > 0 {
				t.Errorf("leftover files = %v, want none", left)
			}
		})
	}
}

func TestRun_AbortsWithoutSpace(t *testing.T) {
	for use, next := range map[string]string{storeUse: "--store", scratchUse: "TMPDIR"} {
		t.Run(use, func(t *testing.T) {
			c := short(t)
			c.Duration = time.Minute
			dir := onDisk(t, &c, use, "160m")
			c.Note = func(format string, args ...any) {
				t.Logf(format, args...)
				if strings.HasPrefix(format, "steady") {
					fill(t, filepath.Join(dir, "filler"))
				}
			}
			begin := time.Now()
			report, err := Run(t.Context(), c)
			checkSpaceError(t, err, dir, use, next)
			if took := time.Since(begin); took > 40*time.Second {
				t.Errorf("aborted after %v, want at most 40s", took)
			}
			if left := names(t, dir, c.Root); len(left) != 1 || left[0] != "filler" || report == nil || report.Dir.Path() != "" {
				t.Errorf("leftover files = %v, report = %+v; want only the filler, and no run directory", left, report)
			}
			if left := processesOf(t, c.Binary); len(left) > 0 {
				t.Errorf("still running: %q", left)
			}
		})
	}
}

// fill writes a file until its disk is full.
func fill(t *testing.T, path string) {
	f, err := os.Create(path)
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Error(err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}

// A member that cannot write its history exits immediately, and the missing end record reveals
// that.
func TestMember_ExitsIfHistoryFails(t *testing.T) {
	binary, err := berth()
	must.Succeed(t, err)
	m := procs.OpenMachine()
	defer m.Close()
	ports, err := freeport.Take(portsEach)
	must.Succeed(t, err)
	defer ports.Close()
	logs, dir := t.TempDir(), disk(t, "8k")
	at := func(i int) string { return net.JoinHostPort("127.0.0.1", fmt.Sprint(ports.First+i)) }
	process := func(name string, args ...string) *procs.Process {
		p := &procs.Process{Config: procs.Config{Name: name, Args: append([]string{binary}, args...), Log: filepath.Join(logs, name), Site: m}}
		must.Succeed(t, p.Start())
		t.Cleanup(func() { _ = p.Stop(stopTimeout) })
		return p
	}
	process("s1", "serve", "--name", "s1", "--data-dir", t.TempDir(), "--grpc-addr", at(0), "--raft-addr", at(1), "--http-addr", at(2), "--expect", "1", "--insecure")
	member := process("m1", "fault", "member", "--name", "m1", "--resource", filepath.Join(logs, "nothing"), "--dir", dir, "--start", fmt.Sprint(history.Now()), "--kinds", identityKind, "--servers", at(0))
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{at(0)}})
	must.Succeed(t, err)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for i := 0; ctx.Err() == nil && member.Runs(); i++ {
		_, _, _ = client.Place(ctx, placement.Identity{Kind: identityKind, Key: fmt.Sprint(i % 20)})
	}
	if member.Runs() || member.ExitStatus() == "exit status 0" || !strings.Contains(member.Tail(400), "no space left") {
		t.Errorf("running %t, exit status %q, want a failure for lack of space: %s", member.Runs(), member.ExitStatus(), member.Tail(400))
	}
	if whole, err := workload.Whole(dir); err != nil || whole {
		t.Errorf("Whole = %t, %v; want false", whole, err)
	}
}
