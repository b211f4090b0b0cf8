package compat

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// checkUpgrade upgrades a cluster that the release has formed, together with a Go service and a service
// behind agents. It also upgrades a cluster that was never finalized since feature level 3. That one has
// no services, because their jobs need alarms.
func checkUpgrade(t *testing.T, release, tree *version) {
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		c := newCluster(t)
		c.useTLS(release)
		c.serveAll(release, upgradeTTL)
		site := newLedgerSite(c)
		site.variables = append(site.variables,
			"BERTH_TLS_CERT=certs/member.crt", "BERTH_TLS_KEY=certs/member.key", "BERTH_TLS_CA=certs/ca.crt")
		upgradeUnderLoad(c, release, tree, alarmCalled, site.startFleet(release, "go"), site.startFleet(release, "node"))
	})
	t.Run("level-3", func(t *testing.T) {
		t.Parallel()
		c := newCluster(t)
		unpack(t, "0.2.0", c.dir)
		c.useTLS(release)
		c.serveAll(release, upgradeTTL)
		upgradeUnderLoad(c, release, tree, "UNSUPPORTED_VERSION")
	})
}

const (
	// upgradeTTL is twice the default, because the other checks load the machine.
	upgradeTTL = "--member-ttl=10s"
	// alarmCalled is the result of an alarm in a cluster whose feature level has alarms.
	alarmCalled = "called"
)

// upgradeUnderLoad replaces the servers and the instances of each fleet one at a time, rolls one of each
// back, and then upgrades and finalizes, as docs/upgrading.md describes it. A process with each version's
// library runs throughout; see testdata/client/load.go for what each of them does and verifies.
// unfinalized is the result of an alarm before the upgrade is final, which shows the feature level.
func upgradeUnderLoad(c *cluster, release, tree *version, unfinalized string, fleets ...*fleet) {
	t := c.t
	step := c.startLoad(fleets, release, tree)
	upgrade := func(s *server) { c.restart(tree, s, upgradeTTL) }
	s1, s2, s3 := c.servers[0], c.servers[1], c.servers[2]
	restartInstances := func(v *version, index int) {
		for _, f := range fleets {
			f.restart(v, index)
		}
	}
	wantAlarm := func(want string) {
		if got := output(t, c.command(tree.client(), "alarm", c.addresses())); !strings.Contains(string(got), want) {
			t.Errorf("setting an alarm: got %s, want %s", got, want)
		}
	}
	step("all processes are old", func() {
		c.elect(release, s3)
		c.call(release, "place", "--keep", "cart/always-on")
	})
	step("s1 and the first instances are new, and have an old leader", func() {
		upgrade(s1)
		wantAlarm(unfinalized)
		restartInstances(tree, 0)
	})
	step("s1 leads two old servers", func() {
		c.elect(release, s1)
		wantAlarm(unfinalized)
	})
	step("s2 is new, and s3 leads two new servers", func() {
		upgrade(s2)
		c.elect(release, s3)
	})
	step("all processes are new", func() {
		upgrade(s3)
		wantAlarm(unfinalized)
		restartInstances(tree, 1)
	})
	step("s1 and the first instances are rolled back, and s1 leads two new servers", func() {
		c.restart(release, s1, upgradeTTL)
		c.elect(tree, s1)
		restartInstances(release, 0)
	})
	step("all processes are new again", func() {
		upgrade(s1)
		restartInstances(tree, 0)
	})
	step("the upgrade is final", func() {
		c.call(tree, "upgrade", "finalize")
		wantAlarm(alarmCalled)
	})
	if c.featureLevel(release) < c.featureLevel(tree) {
		step("the release refuses to start", func() {
			s1.stop(syscall.SIGTERM)
			c.launch(release, s1, upgradeTTL)
			if status := s1.wait(); status == 0 || !strings.Contains(s1.logTail(), "feature level") {
				t.Errorf("got exit status %d, want an error about the feature level:\n%s", status, s1.logTail())
			}
			c.serve(tree, s1, upgradeTTL)
			c.awaitReady(c.servers...)
		})
	}
	for _, f := range fleets {
		f.verify()
	}
}

// featureLevel returns the highest feature level that a version supports.
func (c *cluster) featureLevel(v *version) (level int) {
	must(c.t, json.Unmarshal(output(c.t, c.command(v.client(), "level")), &level))
	return level
}

// startLoad starts a load process with each version's library. The function that it returns runs an
// action under that load and that of the fleets, and then verifies the state.
func (c *cluster) startLoad(fleets []*fleet, versions ...*version) (step func(name string, action func())) {
	t := c.t
	var clients []*process
	for i, v := range versions {
		p := start(t, c.command(v.client(), "load", c.addresses(), fmt.Sprintf("%s-%d", v.name, i)))
		p.next()
		clients = append(clients, p)
	}
	return func(name string, action func()) {
		t.Log(name)
		send := func(line string) {
			for _, p := range clients {
				_, _ = fmt.Fprintln(p.stdin, line) // if it has exited, next reports why
			}
		}
		send("run")
		action()
		for _, f := range fleets {
			f.awaitRounds(versions[0])
		}
		send("verify")
		for _, p := range clients {
			t.Logf("  %s", p.next())
		}
		c.checkDigests(name)
	}
}

// restart stops a server gracefully, starts it with a version, and waits until all are ready.
func (c *cluster) restart(v *version, s *server, flags ...string) {
	if status := s.stop(syscall.SIGTERM); status != 0 {
		c.t.Fatalf("%s exited with status %d\n%s", s.name, status, s.logTail())
	}
	c.serve(v, s, flags...)
	c.awaitReady(c.servers...)
}
