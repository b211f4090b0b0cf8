//go:build system && linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

// newTakeoverLab returns a lab and a run directory. No lease expires before a wait times out.
func newTakeoverLab(t *testing.T) (l *agentLab, server *labProcess, runDir string) {
	t.Parallel()
	runDir, err := os.MkdirTemp("/dev/shm", "takeover-") // a container's /tmp may be an overlay
	t.Cleanup(func() { _ = os.RemoveAll(runDir) })
	l = newAgentLab(t)
	l.must(err)
	return l, l.startServers(1, "--member-ttl=60s")[0], runDir
}

func (p *labProcess) awaitOutput(text string) {
	p.lab.t.Helper()
	p.lab.await(p.name+" to print "+text, func() error { return wantEqual("printed", strings.Contains(p.log(), text), true) })
}

// awaitRecord waits until the only file in a run directory is a complete record other than previous.
func (l *agentLab) awaitRecord(dir, previous string) (path string) {
	l.t.Helper()
	l.await("a new record", func() error {
		paths, _ := filepath.Glob(filepath.Join(dir, "*"))
		if len(paths) != 1 {
			return wantEqual("records", len(paths), 1)
		}
		path = paths[0]
		data, _ := os.ReadFile(path)
		return wantEqual("new and complete", path != previous && len(data) > 0, true)
	})
	return path
}

func (l *agentLab) wantIncarnations(want int) {
	l.t.Helper()
	members, err := l.client.Members(l.t.Context(), lookupclient.MemberFilter{})
	l.must(err)
	l.must(wantEqual("live incarnations", len(members), want))
}

func TestTakeover_GoMember(t *testing.T) {
	l, server, dir := newTakeoverLab(t)
	startHost := func() *labProcess {
		return l.command("host", executable, "host", "--name=h", "--kinds=doc", "--run-dir", dir, "--server", l.servers[0]).start()
	}
	host := startHost()
	first := l.awaitRecord(dir, "")
	host.signal(syscall.SIGKILL)
	host.status()
	host = startHost()
	second := l.awaitRecord(dir, first)
	l.wantIncarnations(1) // the successor has declared the first

	// The member is paused, has no stream, and has an unlocked copy of its record.
	host.signal(syscall.SIGSTOP)
	server.signal(syscall.SIGKILL)
	server.status()
	l.command("s1", server.Args...).start()
	l.must(exec.Command("cp", "-a", second, filepath.Join(dir, "copy.member")).Run())
	reaper := l.command("reaper", executable, "member", "reap", dir, "--server", l.servers[0]).start()
	reaper.awaitOutput("it is a copy")
	l.wantIncarnations(1)
	time.Sleep(500 * time.Millisecond) // ten scans with a leader
	l.wantIncarnations(1)

	host.signal(syscall.SIGKILL)
	reaper.awaitOutput("its identities are free")
	l.wantIncarnations(0)
	reaper.signal(syscall.SIGTERM)
	l.must(wantEqual("the reaper's exit status", reaper.status(), 0))
}

// The last line of a dead service's grandchild precedes the next owner's first.
func TestTakeover_Grandchild(t *testing.T) {
	l, _, _ := newTakeoverLab(t)
	const script = `mkdir ran || exec sleep 600
		(setsid sh -c 'while :; do echo grandchild >>events.log; sleep 0.005; done' &)
		echo $$ >pid; exec "$@"`
	service := func(port string) []string { return slices.Concat([]string{"sh", "-c", script, "sh"}, docService(port)) }
	first := l.startAgents(1, service, docRoute)[0]
	l.must(labRequest("GET", first.listen, "/docs/1/ok").want(200))
	next := l.newAgent("a2", docService, docRoute, "--hooks=/berth")
	next.start()
	next.awaitReady()
	l.await("the grandchild", func() error { return wantEqual("has written", l.read("events.log") != "", true) })

	pid, err := strconv.Atoi(strings.TrimSpace(l.read("pid")))
	l.must(err)
	l.must(syscall.Kill(pid, syscall.SIGKILL))
	l.await("the next owner", func() error {
		labRequest("GET", next.listen, "/docs/1/ok")
		return wantEqual("has activated", strings.Contains(l.read("events.log"), "activate"), true)
	})
	time.Sleep(100 * time.Millisecond) // a surviving grandchild would write again
	_, later, _ := strings.Cut(l.read("events.log"), "activate")
	l.must(wantEqual("later lines of the grandchild", strings.Count(later, "grandchild"), 0))
}

func TestTakeover_AgentAsPID1(t *testing.T) {
	if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
		t.Skipf("cannot create a PID namespace: %v", err)
	}
	l, _, dir := newTakeoverLab(t)
	args := l.newAgent("a1", nestedDocService, docRoute, "--run-dir", dir).Args
	record := ""
	for range 2 {
		container := l.command("a1", append([]string{"unshare", "--mount-proc"}, args...)...)
		container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
		container.start()
		record = l.awaitRecord(dir, record)
		l.wantIncarnations(1)
		container.signal(syscall.SIGKILL)
		container.status()
	}
}
