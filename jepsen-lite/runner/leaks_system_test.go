//go:build system && linux

package runner

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/berth/berth/jepsen-lite/lossyfs"
)

// What is in a host's namespace and about to end, as a thread is for a moment after its goroutine, was not left behind.
func TestLeaks_NamespaceIsInUse_OnlyWhatStaysIsLeft(t *testing.T) {
	for _, c := range []struct {
		seconds string
		want    int
	}{{"0.3", 0}, {"60", 1}} {
		before := leaksBefore()
		user := exec.Command("sleep", c.seconds)
		user.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		if err := user.Start(); err != nil {
			t.Fatal(err)
		}
		space, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", user.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		l := before.since(&run{hosts: &hosts{spaces: map[string]string{space: "s1"}}, short: t.TempDir()})
		if l.Namespaces != c.want {
			t.Errorf("used for another %s s: %d left (%v), want %d", c.seconds, l.Namespaces, l.What, c.want)
		}
		_ = user.Process.Kill()
		_ = user.Wait()
	}
}

// It needs root and /dev/fuse.
func TestLeaks_DiskThatIsMounted_IsCounted(t *testing.T) {
	binary, err := berth()
	if err != nil {
		t.Fatal(err)
	}
	before := leaksBefore()
	r := &run{cluster: &cluster{}, tmp: t.TempDir()}
	disk, err := lossyfs.Start([]string{binary, "fault", "disk"})
	if err != nil {
		t.Fatal(err)
	}
	r.cluster.mu.disks = append(r.cluster.mu.disks, disk)
	if l := before.since(r); l.Mounts != 1 || len(l.What) != 1 || l.What[0] != disk.Dir() {
		t.Errorf("while it is there: %+v", l)
	}
	if err := disk.Close(); err != nil {
		t.Fatal(err)
	}
	if l := before.since(r); l.Mounts != 0 {
		t.Errorf("when it is closed: %+v", l)
	}
}
