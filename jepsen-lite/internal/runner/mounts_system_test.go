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

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// A process or thread that is about to exit, as a thread is just after its goroutine returns, is
// not a namespace leak.
func TestLeaks_IgnoresExitingProcess(t *testing.T) {
	for _, c := range []struct {
		seconds string
		want    int
	}{{"0.3", 0}, {"60", 1}} {
		before := newLeakBaseline()
		user := exec.Command("sleep", c.seconds)
		user.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		must.Succeed(t, user.Start())
		space, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", user.Process.Pid))
		must.Succeed(t, err)
		l := before.awaitLeaks(&run{hosts: &hosts{namespaces: map[string]string{space: "s1"}}, socketDir: t.TempDir()})
		if l.Namespaces != c.want {
			t.Errorf("used for another %s s: %d left (%v), want %d", c.seconds, l.Namespaces, l.What, c.want)
		}
		_ = user.Process.Kill()
		_ = user.Wait()
	}
}

// This test needs root and /dev/fuse.
func TestLeaks_CountsMountedDisk(t *testing.T) {
	binary, err := berth()
	must.Succeed(t, err)
	before := newLeakBaseline()
	r := &run{cluster: &cluster{}, tmp: t.TempDir()}
	disk, err := lossyfs.Start([]string{binary, "fault", "disk"})
	must.Succeed(t, err)
	r.cluster.mu.disks = append(r.cluster.mu.disks, disk)
	if l := before.awaitLeaks(r); l.Mounts != 1 || len(l.What) != 1 || l.What[0] != disk.Dir() {
		t.Errorf("leaks while mounted = %+v, want the mount", l)
	}
	must.Succeed(t, disk.Close())
	if l := before.awaitLeaks(r); l.Mounts != 0 {
		t.Errorf("leaks after Close = %+v, want no mount", l)
	}
}

// A server may exit on a failed sync before the power loss kills it, because another disk may
// respond slowly. That is not a crash.
func TestCluster_ExitInPowerLossIsNoCrash(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	dir := t.TempDir()
	off := filepath.Join(dir, "off")
	disk, err := lossyfs.Start([]string{"sh", "-c", "echo {}; while read request; do touch " + off + "; sleep 0.3; echo {}; done"})
	must.Succeed(t, err)
	defer func() { _ = disk.Close() }()
	var b bytes.Buffer
	rec := history.NewRecorder(&b, func() int64 { return 0 })
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	w := &worker{kind: "server", mustExitCleanly: true, Process: &procs.Process{Config: procs.Config{
		Name: "s1", Args: []string{"sh", "-c", "while [ ! -e " + off + " ]; do sleep 0.01; done; exit 70"}, Log: filepath.Join(dir, "stdout.log"), Site: site,
	}}}
	k.mu.servers = []*server{{worker: w, disk: disk}}
	must.Succeed(t, k.launch(w))
	if err := k.PowerLoss([]string{"s1"}, 0, 1); err != nil {
		t.Error(err)
	}
	k.exitWatchers.Wait()
	must.Succeed(t, rec.Close())
	if !strings.Contains(b.String(), `"what":"exit","status":"exit status 70"`) {
		t.Errorf("want an exit with status 70 in:\n%s", b.String())
	}
}
