//go:build linux

package deploytest

import (
	"fmt"
	"strings"
	"testing"
)

const (
	serverUnit = "berth"
	agentUnit  = "berth-agent@tickets"
	reaperUnit = "berth-reaper@shop"

	// request gets a key through the agent.
	request = "curl --silent --show-error --fail http://127.0.0.1:8080/queues/1"
)

var units = []string{serverUnit, agentUnit, reaperUnit}

func (m *machine) property(unit, name string) string {
	return strings.TrimSpace(m.run("systemctl show --value -p " + name + " " + unit))
}

func (m *machine) processes() (ids []string) {
	for _, unit := range units {
		ids = append(ids, m.property(unit, "MainPID"))
	}
	return ids
}

// awaitLog waits for a line in the units' log, and then empties the log.
func (m *machine) awaitLog(pattern string) {
	m.t.Helper()
	m.await("grep -q -e '" + pattern + "' /run/berth.log; : >/run/berth.log")
}

// TestInstall_Server runs the server with the file that the package ships.
func TestInstall_Server(t *testing.T) {
	m := installPackage(t)
	if state := m.property(serverUnit, "ActiveState"); state != "inactive" {
		t.Errorf("after the installation, the service is %s", state)
	}
	m.run("systemd-analyze security --offline=true --threshold=20 /usr/lib/systemd/system/berth.service")

	t.Log("a server without its cluster starts, but is not ready")
	m.run("echo 'join: 127.0.0.1:1' >>/etc/berth/berth.yaml; systemctl start berth")
	wantText(t, m.property(serverUnit, "StatusText"), "not ready: cluster")
	m.run("systemctl stop berth; sed -i '$d' /etc/berth/berth.yaml")

	t.Log("systemctl returns when the server is ready")
	_, start, _ := strings.Cut(manual(t, "install.md", "Debian and Ubuntu")[0], ".deb\n")
	m.run(start)
	pid := m.property(serverUnit, "MainPID")
	wantText(t, m.run("cat /proc/"+pid+"/status"), "CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2")
	wantText(t, m.run("stat -c '%U %a' /var/lib/berth /proc/"+pid), "berth 700\nberth 555")
}

// TestInstall_Units follows the manual to run a server, an agent and a reaper on one machine, with TLS.
func TestInstall_Units(t *testing.T) {
	m := installPackage(t)
	m.startUnits()
	m.reapMember()
	m.reloadAndUpgrade()
	m.crashUnits()
	m.breakSettings()

	t.Log("an agent warns of weaker roles")
	m.run("echo 'grant: client=guest' >>/etc/berth/agent-tickets.yaml; systemctl restart " + agentUnit)
	m.awaitLog("that the servers reject.*--grant")

	t.Log("a purge stops and disables the units, and keeps the data")
	const links = "find /etc/systemd/system -path '*.wants/berth*'"
	wantText(t, m.run(links), serverUnit+".service", agentUnit, reaperUnit)
	ids := m.processes()
	m.run("dpkg --purge berth; test ! -e /etc/berth/berth.yaml; test -e /var/lib/berth/server.json")
	m.awaitLog("the service got SIGTERM")
	for _, id := range ids {
		m.run("test ! -e /proc/" + id)
	}
	if left := m.run(links); left != "" {
		t.Errorf("the purge has left:\n%s", left)
	}
}

func (m *machine) startUnits() {
	t := m.t
	m.upload(buildService(t), "/usr/local/bin")
	m.write("/etc/berth/agent-tickets.yaml", samples(t, "deploy.md", "The agent under systemd", "yaml")[0])
	m.run("adduser --system --group shop")
	m.configureTLS()

	t.Log("the agent and the reaper start without a cluster")
	commands := manual(t, "deploy.md", "The agent under systemd")
	issue, _, _ := strings.Cut(commands[0], "\n") // the rest needs a cluster
	m.run(issue + "; mkdir tickets\n" + commands[1])
	wantText(t, m.property(agentUnit, "StatusText"), "has not joined")
	m.run(manual(t, "deploy.md", "The reaper under systemd")[0])
	m.run(installCertificate + "systemctl enable --now berth")
	m.await(request)

	t.Log("systemctl returns when the agent is ready for signals and requests")
	wantText(t, m.run(fmt.Sprintf("systemctl restart %s; systemctl reload %[1]s; %s", agentUnit, request)), "queue/1")
	m.run("! grep 'that the servers reject' /run/berth.log")
	m.awaitLog("handled SIGHUP")
}

// installCertificate installs the certificate of the server s1.
const installCertificate = `sudo install -m 644 certs/s1.crt certs/ca.crt /etc/berth/
sudo install -m 640 -g berth certs/s1.key /etc/berth/
`

// addHostNames makes this machine the manual's first server, and each machine of its service.
func (m *machine) addHostNames() {
	m.run(`printf '127.0.0.1 s1.berth t1.berth t2.berth t3.berth %s\n127.0.0.2 s2.berth s3.berth\n' "$(uname -n)" >>/etc/hosts`)
}

// configureTLS gives the server its name, TLS and roles, and issues the manual's certificates.
func (m *machine) configureTLS() {
	m.addHostNames()
	m.run(`sed -i -E 's/^# (tls-|advertise)/\1/' /etc/berth/berth.yaml
		echo 'member-ttl: 20s' >>/etc/berth/berth.yaml`)
	m.run(manual(m.t, "security.md", "Enable TLS")[0])
}

func (m *machine) reapMember() {
	m.t.Log("the reaper reports a killed member, even after its own restart")
	m.write("/run/units/shop.service", samples(m.t, "deploy.md", "The reaper under systemd", "ini")[0]+`User=shop
ProtectSystem=strict
EnvironmentFile=/etc/default/berth-reaper-shop
ExecStart=/usr/bin/berth host --name shop-1 --kinds cart --run-dir /run/berth-members/shop
`)
	m.run("systemctl daemon-reload; systemctl start shop")
	m.await("set -a; . /etc/default/berth-reaper-shop; berth place cart/1")
	m.run("systemctl restart " + reaperUnit + "; systemctl kill --signal KILL shop")
	m.awaitLog(reaped)
}

// reaped is what a reaper logs when the cluster has accepted its report.
const reaped = "its identities are free"

func (m *machine) reloadAndUpgrade() {
	m.t.Log("a reload and an upgrade keep the processes and the settings")
	before := fmt.Sprint(m.processes())
	for unit, file := range map[string]string{serverUnit: "berth.yaml", agentUnit: "agent-tickets.yaml"} {
		m.run("echo 'log-level: debug' >>/etc/berth/" + file + "; systemctl reload " + unit)
		m.awaitLog("handled SIGHUP.*debug")
	}
	m.run("dpkg --install /tmp/berth_*.deb; grep debug /etc/berth/berth.yaml; " + request)
	if after := fmt.Sprint(m.processes()); after != before {
		m.t.Errorf("got the processes %s, want %s", after, before)
	}
}

// crashUnits ends each process. After SIGABRT, Go exits as it does after a panic.
func (m *machine) crashUnits() {
	for _, signal := range []string{"ABRT", "KILL"} {
		m.t.Log("systemd restarts each unit after SIG" + signal)
		ids := m.processes()
		m.run("kill -" + signal + " " + strings.Join(ids, " "))
		for i, unit := range units {
			m.await(fmt.Sprintf("test $(systemctl show --value -p MainPID %s) != %s; systemctl is-active %[1]s", unit, ids[i]))
		}
		m.await(request)
	}
}

func (m *machine) breakSettings() {
	m.t.Log("an invalid setting fails the start, and the unit recovers once it is corrected")
	for _, tt := range []struct{ unit, file, line, want string }{
		{serverUnit, "/etc/berth/berth.yaml", "data_dir: x", "berth.yaml, line [0-9]*: unknown key"},
		{agentUnit, "/etc/berth/agent-tickets.yaml", "routes: x", "agent-tickets.yaml, line [0-9]*: unknown key"},
		{agentUnit, "/etc/default/berth-agent-tickets", "COMMAND=false", "the service exited"},
		{reaperUnit, "/etc/default/berth-reaper-shop", "BERTH_TLS_KEY=/etc/berth/s1.key", "s1.key.*permission denied"},
	} {
		m.run(fmt.Sprintf("echo '%s' >>%s; ! systemctl restart %s", tt.line, tt.file, tt.unit))
		m.awaitLog(tt.want)
		m.run("sed -i '$d' " + tt.file)
		m.await("systemctl is-active " + tt.unit)
	}
}
