//go:build system && linux

package lossyfs

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/must"
)

// role is an environment variable that makes the test binary act as a file system server, or as a
// process that starts one.
const role = "LOSSYFS_TEST_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(role) {
	case "server":
		if err := Serve(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "starter":
		d, err := Start(server())
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		fmt.Println(d.PID())
		select {}
	default:
		os.Exit(m.Run())
	}
}

func server() []string { return []string{"env", role + "=server", os.Args[0]} }

// start starts a file system for the test.
func start(t *testing.T) *Disk {
	t.Helper()
	d, err := Start(server())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// save writes a file and optionally syncs it.
func save(t *testing.T, path, contents string, sync bool) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	must.Succeed(t, err)
	_, err = f.WriteString(contents)
	must.Succeed(t, err)
	if sync {
		must.Succeed(t, f.Sync())
	}
	must.Succeed(t, f.Close())
}

func TestDisk_PowerLossKeepsSyncedData(t *testing.T) {
	d := start(t)
	in := func(name string) string { return filepath.Join(d.Dir(), name) }
	must.Succeed(t, os.Mkdir(in("dir"), 0o700))
	save(t, in("dir/kept"), "one", true)
	save(t, in("dir/kept"), "another", false)
	save(t, in("dir/lost"), "one", false)
	for round := range 3 {
		must.Succeed(t, d.PowerLoss(PowerLoss{}))
		if b, err := os.ReadFile(in("dir/kept")); round == 0 && string(b) != "one" || err != nil {
			t.Errorf("round %d: synced file = %q, %v; want it kept", round, b, err)
		}
		if _, err := os.Stat(in("dir/lost")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("round %d: Stat of the unsynced file = %v, want ErrNotExist", round, err)
		}
		save(t, in("dir/kept"), fmt.Sprint("round ", round), true)
		if b, err := os.ReadFile(in("dir/kept")); string(b) != fmt.Sprint("round ", round) || err != nil {
			t.Errorf("round %d: synced file = %q, %v; want this round's text", round, b, err)
		}
		save(t, in("dir/lost"), "again", false)
		save(t, in("new"), "x", false)
		must.Succeed(t, os.Rename(in("new"), in("renamed")))
		if list, err := os.ReadDir(d.Dir()); err != nil || len(list) != 2 || list[0].Name() != "dir" || list[1].Name() != "renamed" {
			t.Errorf("round %d: ReadDir = %v, %v; want dir and renamed", round, list, err)
		}
	}
	s, err := d.Stats()
	if err != nil || s.PowerLosses != 3 || s.Syncs < 4 || s.LostSectors == 0 || s.LostChanges == 0 {
		t.Errorf("Stats = %+v, %v; want 3 power losses, syncs, and lost data", s, err)
	}
}

func TestDisk_InjectsFaults(t *testing.T) {
	d := start(t)
	path := filepath.Join(d.Dir(), "f")
	save(t, path, "x", true)
	for _, tt := range []struct {
		faults Faults
		do     func(*os.File) error
		want   error
	}{
		{Faults{Write: syscall.EIO}, func(f *os.File) error { _, err := f.WriteString("y"); return err }, syscall.EIO},
		{Faults{Write: syscall.ENOSPC}, func(f *os.File) error { _, err := f.WriteString("y"); return err }, syscall.ENOSPC},
		{Faults{Capacity: 100}, func(f *os.File) error { return f.Truncate(1000) }, syscall.ENOSPC},
		{Faults{Read: syscall.EIO}, func(f *os.File) error { _, err := f.Read(make([]byte, 1)); return err }, syscall.EIO},
		{Faults{Sync: syscall.EIO}, (*os.File).Sync, syscall.EIO},
		{Faults{Sync: syscall.EIO, Files: "g"}, (*os.File).Sync, nil},
	} {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must.Succeed(t, err)
		must.Succeed(t, d.SetFaults(tt.faults))
		if err := tt.do(f); !errors.Is(err, tt.want) {
			t.Errorf("%+v: %v, want %v", tt.faults, err, tt.want)
		}
		must.Succeed(t, d.SetFaults(Faults{}))
		must.Succeed(t, f.Close())
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must.Succeed(t, err)
	must.Succeed(t, d.SetFaults(Faults{SyncDelay: 200 * time.Millisecond}))
	begin := time.Now()
	must.Succeed(t, f.Sync())
	if took := time.Since(begin); took < 200*time.Millisecond {
		t.Errorf("a slow sync took %v, want at least 200ms", took)
	}
	must.Succeed(t, f.Close())
}

// A power loss is rejected while a running process has a file open.
func TestDisk_PowerLossRejectsOpenFiles(t *testing.T) {
	d := start(t)
	f, err := os.Create(filepath.Join(d.Dir(), "f"))
	must.Succeed(t, err)
	if err := d.PowerLoss(PowerLoss{}); err == nil || !strings.Contains(err.Error(), "1 files are open") {
		t.Errorf("PowerLoss = %v, want an error about the open file", err)
	}
	must.Succeed(t, f.Close())
	must.Succeed(t, d.PowerLoss(PowerLoss{}))
}

// awaitExit waits for a process to exit, and checks that its file system is not mounted here.
func awaitExit(t *testing.T, pid int) {
	t.Helper()
	proctest.Await(t, "the process's exit", func() bool { return !proctest.Runs(pid) })
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	must.Succeed(t, err)
	if bytes.Contains(mounts, []byte("lossyfs")) {
		t.Errorf("the file system is still mounted:\n%s", mounts)
	}
}

func TestDisk_CleansUpIfServerKilled(t *testing.T) {
	d, err := Start(server())
	must.Succeed(t, err)
	f, err := os.Create(filepath.Join(d.Dir(), "f"))
	must.Succeed(t, err)
	must.Succeed(t, syscall.Kill(d.PID(), syscall.SIGKILL))
	if err := d.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	if _, err := f.WriteString("x"); err == nil {
		t.Error("a write without a file system succeeded, want an error")
	}
	_ = f.Close()
	awaitExit(t, d.PID())
	if _, err := os.Stat(d.Dir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the mount point = %v, want ErrNotExist", err)
	}
	if err := d.PowerLoss(PowerLoss{}); err == nil {
		t.Error("PowerLoss without a file system succeeded, want an error")
	}
}

func TestDisk_CleansUpIfParentKilled(t *testing.T) {
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), role+"=starter")
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, c.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	must.Succeed(t, err)
	var pid int
	_, err = fmt.Sscan(line, &pid)
	must.Succeed(t, err)
	must.Succeed(t, c.Process.Kill())
	_ = c.Wait()
	awaitExit(t, pid)
}

// Start explains a missing privilege or a missing /dev/fuse.
func TestStart_ExplainsUnavailable(t *testing.T) {
	// Drop CAP_SYS_ADMIN, which ordinary users lack.
	_, err := Start(append([]string{"setpriv", "--bounding-set", "-sys_admin", "--inh-caps", "-sys_admin"}, server()...))
	if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "permitted") {
		t.Errorf("without privileges: got %v, want ErrUnavailable", err)
	}
	_, err = Start([]string{"unshare", "--mount", "sh", "-c", "mount -t tmpfs none /dev && exec \"$@\"", "sh", "env", role + "=server", os.Args[0]})
	if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "/dev/fuse") {
		t.Errorf("without FUSE: got %v, want ErrUnavailable", err)
	}
	if _, err := Start([]string{"/nowhere"}); err == nil || errors.Is(err, ErrUnavailable) {
		t.Errorf("without a binary: got %v, want an error other than ErrUnavailable", err)
	}
}
