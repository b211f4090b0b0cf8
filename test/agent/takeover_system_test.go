//go:build system && linux

package agent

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

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// newTakeoverLab returns a lab and a run directory. No lease expires before a wait times out.
func newTakeoverLab(t *testing.T) (l *agentLab, server *proctest.Server, runDir string) {
	t.Parallel()
	runDir, err := os.MkdirTemp("/dev/shm", "takeover-") // a container's /tmp may be an overlay
	t.Cleanup(func() { _ = os.RemoveAll(runDir) })
	l = newAgentLab(t)
	l.Must(err)
	return l, l.StartServers(1, "--member-ttl=60s")[0], runDir
}

// awaitRecord waits until the only file in a run directory is a complete record other than previous.
func (l *agentLab) awaitRecord(dir, previous string) (path string) {
	l.T.Helper()
	l.Await("a new record", func() error {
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
	l.T.Helper()
	members, err := l.Client.Members(l.T.Context(), lookupclient.MemberFilter{})
	l.Must(err)
	l.Must(wantEqual("live incarnations", len(members), want))
}

func TestTakeover_GoMember(t *testing.T) {
	l, server, dir := newTakeoverLab(t)
	startHost := func() *proctest.Process {
		return l.Berth("host", "host", "--name=h", "--kinds=doc", "--run-dir", dir, "--server", l.Servers[0]).Start()
	}
	host := startHost()
	first := l.awaitRecord(dir, "")
	host.Kill()
	host = startHost()
	second := l.awaitRecord(dir, first)
	l.wantIncarnations(1) // the successor has declared the first

	// The member is paused, has no stream, and has an unlocked copy of its record.
	host.Signal(syscall.SIGSTOP)
	server.Kill()
	server.Restart()
	l.Must(exec.Command("cp", "-a", second, filepath.Join(dir, "copy.member")).Run())
	reaper := l.Berth("reaper", "member", "reap", dir, "--server", l.Servers[0]).Start()
	reaper.AwaitOutput("it is a copy")
	l.wantIncarnations(1)
	time.Sleep(500 * time.Millisecond) // ten scans with a leader
	l.wantIncarnations(1)

	host.Signal(syscall.SIGKILL)
	reaper.AwaitOutput("its identities are free")
	l.wantIncarnations(0)
	reaper.Signal(syscall.SIGTERM)
	l.Must(wantEqual("the reaper's exit status", reaper.Status(), 0))
}

// The last line of a dead service's grandchild precedes the next owner's first.
func TestTakeover_Grandchild(t *testing.T) {
	l, _, _ := newTakeoverLab(t)
	const script = `mkdir ran || exec sleep 600
		(setsid sh -c 'while :; do echo grandchild >>events.log; sleep 0.005; done' &)
		echo $$ >pid; exec "$@"`
	service := func(port string) []string { return slices.Concat([]string{"sh", "-c", script, "sh"}, docService(port)) }
	first := l.StartAgents(1, service, docRoute)[0]
	l.Must(labRequest("GET", first.Listen, "/docs/1/ok").want(200))
	next := l.NewAgent("a2", docService, docRoute, "--hooks=/berth")
	next.Start()
	next.AwaitReady()
	l.Await("the grandchild", func() error { return wantEqual("has written", l.Read("events.log") != "", true) })

	pid, err := strconv.Atoi(strings.TrimSpace(l.Read("pid")))
	l.Must(err)
	l.Must(syscall.Kill(pid, syscall.SIGKILL))
	l.Await("the next owner", func() error {
		labRequest("GET", next.Listen, "/docs/1/ok")
		return wantEqual("has activated", strings.Contains(l.Read("events.log"), "activate"), true)
	})
	time.Sleep(100 * time.Millisecond) // a surviving grandchild would write again
	_, later, _ := strings.Cut(l.Read("events.log"), "activate")
	l.Must(wantEqual("later lines of the grandchild", strings.Count(later, "grandchild"), 0))
}

func TestTakeover_AgentAsPID1(t *testing.T) {
	l, _, dir := newTakeoverLab(t)
	args := l.NewAgent("a1", nestedDocService, docRoute, "--run-dir", dir).Cmd.Args
	record := ""
	for range 2 {
		container := l.Command("a1", append([]string{"unshare", "--mount-proc"}, args...)...)
		container.Cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
		container.Start()
		record = l.awaitRecord(dir, record)
		l.wantIncarnations(1)
		container.Kill()
	}
}
