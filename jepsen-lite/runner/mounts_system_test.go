//go:build system && linux

package runner

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/lossyfs"
	"github.com/berth/berth/jepsen-lite/procs"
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

// A server that the power loss ends before the kill does, since what it synced failed, has not crashed: another disk may answer late.
func TestCluster_PowerLoss_ServerEndsBeforeItIsKilled_IsNoCrash(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	dir := t.TempDir()
	off := filepath.Join(dir, "off")
	disk, err := lossyfs.Start([]string{"sh", "-c", "echo {}; while read request; do touch " + off + "; sleep 0.3; echo {}; done"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = disk.Close() }()
	var b bytes.Buffer
	rec := history.NewRecorder(&b, func() int64 { return 0 })
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	w := &worker{kind: "server", polite: true, Process: &procs.Process{Config: procs.Config{
		Name: "s1", Args: []string{"sh", "-c", "while [ ! -e " + off + " ]; do sleep 0.01; done; exit 70"}, Log: filepath.Join(dir, "stdout.log"), Site: site,
	}}}
	k.mu.servers = []*server{{worker: w, disk: disk}}
	if err := k.launch(w); err != nil {
		t.Fatal(err)
	}
	if err := k.PowerLoss([]string{"s1"}, 0, 1); err != nil {
		t.Error(err)
	}
	k.watchers.Wait()
	if err := rec.Close(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(b.String(), `"what":"exit","status":"exit status 70"`) {
		t.Errorf("it ended otherwise:\n%s", b.String())
	}
}
