//go:build system && linux

package main

import (
	"bufio"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

const servicesDir = "test/agent/services/"

// TestAgent_Recipes runs each recipe of the manual behind three agents and nginx. The service's users
// check their data all the time, and a visit may fail only during the crash.
func TestAgent_Recipes(t *testing.T) {
	t.Parallel()
	for dir, title := range map[string]string{
		"socketio": "Socket.IO", "fastapi": "FastAPI", "gunicorn": "gunicorn",
		"hocuspocus": "Hocuspocus", "boardgame": "boardgame.io", "mcp": "MCP",
	} {
		t.Run(dir, func(t *testing.T) {
			t.Parallel()
			l := newAgentLab(t)
			servers := l.startServers(3, "--member-ttl=20s") // an election may be slow on a busy machine
			flags, service := l.readRecipe(title, dir)
			agents := l.startAgents(3, service, append(flags, "--shutdown-delay=2s")...)
			users := l.startUsers(dir, l.startNginx(listenAddresses(agents)...))
			users("progress")

			t.Log("a rolling deployment")
			for _, a := range agents {
				a.redeploy(users)
			}
			t.Log("a burst")
			users("burst")
			t.Log("the leader's death")
			l.killLeader(servers)
			users("burst") // new keys need the next leader
			users("progress")
			for _, a := range agents {
				l.must(wantEqual(a.name+" has restarted its service", strings.Contains(a.log(), "will be restarted"), false))
			}
			t.Log("a crash")
			users("crash")
			l.crashOwner(agents)
			users("recover")
			users("progress")
		})
	}
}

var shellWord = regexp.MustCompile(`'[^']*'|[^\s\\]+`)

// readRecipe returns the agent's flags and the service's command from a section of the manual.
func (l *agentLab) readRecipe(title, dir string) (flags []string, service func(port string) []string) {
	page, err := os.ReadFile(repoPath("docs/agent-recipes.md"))
	l.must(err)
	_, recipe, found := strings.Cut(string(page), "## "+title+"\n\n```sh\nberth agent ...")
	l.must(wantEqual("the manual has the recipe", found, true))
	recipe, _, _ = strings.Cut(recipe, "```")
	flagText, command, _ := strings.Cut(recipe, " -- ")
	for _, word := range shellWord.FindAllString(flagText, -1) {
		flags = append(flags, strings.Trim(word, "'"))
	}
	return flags, func(port string) []string {
		local := strings.NewReplacer("3000", port, "python3", "/usr/bin/python3 -B") // which has Debian's packages
		return append([]string{"env", "-C", repoPath(servicesDir + dir), "DATA=" + l.dir}, strings.Fields(local.Replace(command))...)
	}
}

// startUsers starts users.js, and returns a function that runs one of its commands.
func (l *agentLab) startUsers(dir, address string) func(command string) {
	p := l.command("users", "node", repoPath(servicesDir+"users.js"), dir, "http://"+address)
	p.Stdout = nil
	in, err := p.StdinPipe()
	l.must(err)
	out, err := p.StdoutPipe()
	l.must(err)
	p.start()
	lines := bufio.NewScanner(out)
	return func(command string) {
		l.t.Helper()
		defer time.AfterFunc(agentWait, func() { _ = p.Process.Kill() }).Stop()
		_, _ = fmt.Fprintln(in, command)
		for lines.Scan() {
			if lines.Text() == "ok" {
				return
			}
		}
		l.t.Fatalf("the users failed, or took over %v for %q; see users.log", agentWait, command)
	}
}

// redeploy stops an agent gracefully and starts it again. nginx skips it while it is not ready.
func (a *labAgent) redeploy(users func(command string)) {
	l := a.lab
	a.signal(syscall.SIGTERM)
	l.await("/readyz to fail", func() error {
		return wantEqual("ready", labRequest("GET", a.admin, "/readyz").status == 200, false)
	})
	l.must(os.WriteFile(l.unreadyPath(a.listen), nil, 0o644))
	users("progress")
	if slices.Contains(a.flags, "--linger") {
		_ = a.Process.Signal(syscall.SIGTERM) // its sessions have ended, so it may have exited
	}
	l.must(wantEqual("exit status of "+a.name, a.status(), 0))
	a.restart()
	l.must(os.Remove(l.unreadyPath(a.listen)))
}

func (l *agentLab) killLeader(servers []*labProcess) {
	list, err := apiv1.NewMembersClient(l.client.Conn()).ListMembers(l.t.Context(), &apiv1.ListMembersRequest{})
	l.must(err)
	leader := servers[slices.IndexFunc(servers, func(s *labProcess) bool { return s.name == list.Read.ServedBy })]
	leader.signal(syscall.SIGKILL)
	leader.status()
}

// crashOwner kills a service that has keys, and waits until its agent has restarted it.
func (l *agentLab) crashOwner(agents []*labAgent) {
	var i int
	l.await("an owner", func() error {
		i = slices.IndexFunc(agents, func(a *labAgent) bool { return a.metric("berth_agent_keys") > 0 })
		return wantEqual("an agent has keys", i >= 0, true)
	})
	l.must(syscall.Kill(agents[i].servicePID(), syscall.SIGKILL))
	l.await("a restart", func() error { return wantEqual("restarts", agents[i].restarts("exited"), 1) })
	agents[i].awaitReady()
}
