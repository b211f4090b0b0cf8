//go:build linux

package deploytest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const agentSection = "The agent under systemd"

func TestInstall_TicketsNode(t *testing.T) {
	m := installPackage(t)
	m.copyNodeService()
	m.deployTickets(manual(t, "deploy.md", agentSection)[1])
}

func TestInstall_TicketsPython(t *testing.T) {
	m := installPackage(t)
	m.copyPythonService()
	m.deployTickets(manual(t, "deploy.md", "A Python service under systemd")[0])
}

// deployTickets follows the manual from the end of the agent's tutorial to a ticket through the load
// balancer. install has the commands that depend on the language. One machine stands in for all.
func (m *machine) deployTickets(install string) {
	t := m.t
	m.addHostNames()
	m.run(postgresScript("127.0.0.1"))
	m.setUpServer()

	m.write("/etc/berth/agent-tickets.yaml", samples(t, "deploy.md", agentSection, "yaml")[0])
	m.run("DATABASE_URL=postgres://wallet@127.0.0.1:5432/postgres\n" + manual(t, "deploy.md", agentSection)[0] + install)
	m.write("/run/haproxy.cfg", samples(t, "deploy.md", "A load balancer for agents", "haproxy")[0])
	background(t, m.command("exec haproxy -db -f /run/haproxy.cfg"))

	takeTicket := func(want string) {
		t.Helper()
		m.await("curl --silent --fail -X POST localhost/queues/probe")
		wantText(t, m.run("curl --silent --show-error --fail -X POST localhost/queues/bakery"), want)
	}
	takeTicket("ticket 1\n")

	t.Log("an instance without the first one's files continues the queue")
	m.run("systemctl stop " + agentUnit + "; rm -r /var/lib/berth-agent/tickets; systemctl start " + agentUnit)
	takeTicket("ticket 2\n")

	t.Log("the path has left no kind without members")
	m.await("berth status --strict")
}

// tutorialFile returns the last version of a file that the agent's tutorial writes.
func tutorialFile(t *testing.T, name string) string {
	commands := strings.Join(manual(t, "agent-tutorial.md", "Store the numbers safely"), "")
	_, content, found := strings.Cut(commands, "cat > "+name+" <<'EOF'\n")
	if !found {
		t.Fatalf("the tutorial does not write %s", name)
	}
	content, _, _ = strings.Cut(content, "EOF\n")
	return content
}

// copyNodeService creates the directory that the tutorial leaves. The machine cannot download pg.
func (m *machine) copyNodeService() {
	t := m.t
	m.run("mkdir tickets")
	m.write("/root/empty/tickets/server.mjs", tutorialFile(t, "server.mjs"))
	modules := filepath.Join(repository, "test/database/state/node_modules")
	must(t, exec.Command("cp", "--recursive", "--dereference", modules, m.path("/root/empty/tickets")))

	// The user's Node.js may be in a directory that the machine lacks.
	node, err := exec.LookPath("node")
	check(t, err)
	m.upload(node, "/usr/local/bin")
}

// copyPythonService copies the files that the manual names. The machine cannot reach PyPI, so it gets
// the Python of the other tests, and that Python's packages as wheels.
func (m *machine) copyPythonService() {
	t := m.t
	m.write("/root/empty/server.py", tutorialFile(t, "server.py"))
	m.upload(distFile(t, "berth_state-*.whl"), "/root/empty")

	python := filepath.Join(repository, ".ci/cache/frameworks")
	must(t, exec.Command("cp", "--archive", python, m.path("/opt/python")))
	// Through a link, a virtual environment would not find the standard library.
	m.write("/tmp/python3", "#!/bin/sh\nexec /opt/python/bin/python3 \"$@\"\n")
	m.run("install /tmp/python3 /usr/local/bin/; mkdir /tmp/wheels")
	must(t, exec.Command(filepath.Join(python, "bin/python3"), "testdata/wheels.py", m.path("/tmp/wheels")))
	m.write("/etc/pip.conf", "[global]\nno-index = true\nfind-links = /tmp/wheels\n")
}

// setUpServer starts a cluster of one server as production.md does for three.
func (m *machine) setUpServer() {
	m.write("/etc/default/berth", "BERTH_MEMBER_TTL=20s\n") // for a busy machine
	s := &site{operator: m, hosts: map[string]*machine{"s1.berth": m}}
	wantText(m.t, s.run(printedCommands(s.run("berth init s1.berth"))), "HEALTHY")
}
