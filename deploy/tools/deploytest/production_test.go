//go:build linux

package deploytest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const productionPage = "production.md"

// site is the operator's machine, and the machines that it reaches by ssh.
type site struct {
	operator *machine
	hosts    map[string]*machine
}

// newSite installs the package on a machine for each host, and connects them. The last one is also
// the operator's.
func newSite(t *testing.T, hosts ...string) *site {
	const bridge = "site"
	must(t, exec.Command("ip", "link", "add", bridge, "up", "type", "bridge"))
	t.Cleanup(func() { must(t, exec.Command("ip", "link", "delete", bridge)) })
	address := func(i int) string { return fmt.Sprint("192.0.2.", i+1) }
	var names string
	for i, host := range hosts {
		names += address(i) + " " + host + "\n"
	}
	s := &site{hosts: map[string]*machine{}}
	for i, host := range hosts {
		m := installPackage(t)
		must(t, exec.Command("ip", "link", "add", fmt.Sprint(bridge, i), "up", "master", bridge,
			"type", "veth", "peer", "name", "eth0", "netns", fmt.Sprint(m.init.Process.Pid)))
		m.run(fmt.Sprintf(`ip address add %s/24 dev eth0; ip link set eth0 up
			printf '%s127.0.1.1 %%s\n' "$(uname -n)" >>/etc/hosts`, address(i), names))
		s.hosts[host], s.operator = m, m
	}
	return s
}

// run runs each line of a script on the operator's machine, and returns the output.
func (s *site) run(script string) (out string) {
	s.operator.t.Helper()
	for line := range strings.Lines(script) {
		if remote, ok := strings.CutPrefix(strings.TrimSpace(line), "ssh "); ok {
			out += s.ssh(remote)
		} else {
			out += s.operator.run(line)
		}
	}
	return out
}

// ssh stands in for ssh, whose arguments are "HOST COMMAND", and then "<FILE" or ">FILE".
func (s *site) ssh(arguments string) string {
	t := s.operator.t
	t.Helper()
	host, command, _ := strings.Cut(arguments, " ")
	command, input, hasInput := strings.Cut(command, " <")
	command, output, hasOutput := strings.Cut(command, " >")
	cmd := s.hosts[host].command(command)
	if hasInput {
		cmd.Stdin = strings.NewReader(s.operator.run("cat " + input))
	}
	out := must(t, cmd)
	if hasOutput {
		check(t, os.WriteFile(s.operator.path("/root/empty/"+output), []byte(out), 0o600))
		return ""
	}
	return out
}

// printedCommands returns the commands in the output of berth init, which are indented.
func printedCommands(out string) (script string) {
	for line := range strings.Lines(out) {
		if command, ok := strings.CutPrefix(line, "  "); ok {
			script += command
		}
	}
	return script
}

// TestInstall_Production runs the commands of production.md as printed, with three servers, and then the
// procedures of operations.md.
func TestInstall_Production(t *testing.T) {
	s := newSite(t, "s1.berth", "s2.berth", "s3.berth", "s4.berth")
	first := s.hosts["s1.berth"]
	const listDirs = "stat -c '%n %U %G %a' / /etc /etc/berth /etc/default /var/lib"
	dirs := first.run(listDirs)

	t.Log("at most eight commands give a healthy cluster")
	commands := manual(t, productionPage, "3. Start the cluster")[0]
	if n := strings.Count(commands, "\n"); n > 8 {
		t.Errorf("got %d commands, want at most 8", n)
	}
	initialize, rest, _ := strings.Cut(commands, "\n")
	if printed := printedCommands(s.run(initialize)); printed != rest {
		t.Errorf("berth init prints\n%s\nbut the page has\n%s", printed, rest)
	}
	wantText(t, s.run(rest), "HEALTHY")
	s.run("mkdir first; cp s?.tar certs/ca.crt certs/cluster.json first")
	for _, host := range servers {
		s.hosts[host].run(`systemctl is-active berth-backup.timer
			cd /etc/systemd/system; test -L multi-user.target.wants/berth.service; test -L timers.target.wants/berth-backup.timer`)
	}

	t.Log("the archive has changed no directory, and only the server's user can read its keys")
	if got := first.run(listDirs); got != dirs {
		t.Errorf("got the directories\n%swant\n%s", got, dirs)
	}
	const wantKeys = "/etc/berth/s1.key berth 600\n"
	if got := first.run("stat -c '%n %U %a' /etc/berth/*.key"); got != wantKeys {
		t.Errorf("got the keys\n%swant\n%s", got, wantKeys)
	}
	first.run("test $(stat -c %U:%a /var/lib/berth) = berth:700")

	t.Log("a backup restores")
	restore := manual(t, productionPage, "5. Test a restore")
	s.run(restore[0])
	wantText(t, s.run("berth snapshot inspect berth-backup"), "balanced")
	wantText(t, s.operator.run(restore[1]), "HEALTHY")

	t.Log("Prometheus reads the metrics, and nothing else")
	s.run(manual(t, productionPage, "6. Set up alerts")[0])
	const curl = "curl --silent --cacert certs/ca.crt --cert certs/prometheus.crt --key certs/prometheus.key https://s2.berth:7422"
	wantText(t, s.run(curl+"/metrics"), "berth_placements_limit")
	wantText(t, s.run(curl+"/v1/placements"), "PERMISSION_DENIED")

	t.Log("one command revokes a certificate")
	s.run("berth certs revoke prometheus")
	s.operator.await("! " + curl + "/metrics --fail")

	s.renewCertificates()
	s.replaceMachine()
	s.rebuildMachines()

	t.Log("a later run adds a server")
	s.run(printedCommands(s.run("berth init s4.berth")))
	s.operator.await("berth server list | grep -Eq '^s4 +(follower|leader) '")
	s.run("ssh s4.berth systemctl stop berth")

	s.unpackFirstArchives()
}
