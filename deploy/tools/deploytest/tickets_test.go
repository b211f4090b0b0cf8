//go:build linux

package deploytest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstall_Tickets follows the manual from the end of the agent's tutorial to a ticket through
// the load balancer. One machine stands in for all.
func TestInstall_Tickets(t *testing.T) {
	m := installPackage(t)
	m.addHostNames()
	m.run(postgresScript("127.0.0.1"))
	m.finishTutorial()
	m.setUpServer()

	const agentSection = "The agent under systemd"
	m.write("/etc/berth/agent-tickets.yaml", samples(t, "deploy.md", agentSection, "yaml")[0])
	m.run("DATABASE_URL=postgres://wallet@127.0.0.1:5432/postgres\n" + strings.Join(manual(t, "deploy.md", agentSection), ""))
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

// finishTutorial creates the directory that the tutorial leaves. The machine cannot download pg.
func (m *machine) finishTutorial() {
	t := m.t
	_, service, _ := strings.Cut(manual(t, "agent-tutorial.md", "Store the numbers safely")[0], "<<'EOF'\n")
	service, _, _ = strings.Cut(service, "EOF\n")
	m.run("mkdir tickets")
	m.write("/root/empty/tickets/server.mjs", service)
	modules := filepath.Join(repository, "test/database/state/node_modules")
	must(t, exec.Command("cp", "--recursive", "--dereference", modules, m.path("/root/empty/tickets")))

	// The user's Node.js may be in a directory that the machine lacks.
	node, err := exec.LookPath("node")
	check(t, err)
	m.upload(node, "/usr/local/bin")
}

// setUpServer starts a cluster of one server as production.md does for three.
func (m *machine) setUpServer() {
	m.write("/etc/default/berth", "BERTH_MEMBER_TTL=20s\n") // for a busy machine
	s := &site{operator: m, hosts: map[string]*machine{"s1.berth": m}}
	wantText(m.t, s.run(printedCommands(s.run("berth init s1.berth"))), "HEALTHY")
}
