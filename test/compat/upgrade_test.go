package compat

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// checkUpgrade upgrades a cluster that the release has formed, and one that was never finalized since
// feature level 3.
func checkUpgrade(t *testing.T, release, tree *version) {
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		upgradeUnderLoad(newCluster(t), release, tree, alarmCalled)
	})
	t.Run("level-3", func(t *testing.T) {
		t.Parallel()
		c := newCluster(t)
		unpack(t, "0.2.0", c.dir)
		upgradeUnderLoad(c, release, tree, "UNSUPPORTED_VERSION")
	})
}

// alarmCalled is the result of an alarm in a cluster whose feature level has alarms.
const alarmCalled = "called"

// upgradeUnderLoad replaces the servers one at a time, rolls one back, and then upgrades and finalizes,
// as docs/upgrading.md describes it. Two processes with the release's library and one with the
// tree's run throughout; see testdata/client/load.go for what each of them does and verifies.
// unfinalized is the result of an alarm before the upgrade is final, which shows the feature level.
func upgradeUnderLoad(c *cluster, release, tree *version, unfinalized string) {
	const ttl = "--member-ttl=10s" // twice the default, because the other checks load the machine
	t := c.t
	c.useTLS(release)
	c.serveAll(release, ttl)
	step := c.startLoad(release, release, tree)
	upgrade := func(s *server) { c.restart(tree, s, ttl) }
	s1, s2, s3 := c.servers[0], c.servers[1], c.servers[2]
	wantAlarm := func(want string) {
		if got := output(t, c.command(tree.client(), "alarm", c.addresses())); !strings.Contains(string(got), want) {
			t.Errorf("setting an alarm: got %s, want %s", got, want)
		}
	}
	step("all servers are old", func() {
		c.elect(release, s3)
		c.call(release, "place", "--keep", "cart/always-on")
	})
	step("s1 is new and follows an old leader", func() { upgrade(s1); wantAlarm(unfinalized) })
	step("s1 leads two old servers", func() { c.elect(release, s1); wantAlarm(unfinalized) })
	step("s2 is new, and s3 leads two new servers", func() { upgrade(s2); c.elect(release, s3) })
	step("all servers are new", func() { upgrade(s3); wantAlarm(unfinalized) })
	step("s1 is rolled back and leads two new servers", func() { c.restart(release, s1, ttl); c.elect(tree, s1) })
	step("all servers are new again", func() { upgrade(s1) })
	step("the upgrade is final", func() { c.call(tree, "upgrade", "finalize"); wantAlarm(alarmCalled) })
	if c.featureLevel(release) < c.featureLevel(tree) {
		step("the release refuses to start", func() {
			s1.stop(syscall.SIGTERM)
			c.launch(release, s1, ttl)
			if status := s1.wait(); status == 0 || !strings.Contains(s1.logTail(), "feature level") {
				t.Errorf("got exit status %d, want an error about the feature level:\n%s", status, s1.logTail())
			}
			c.serve(tree, s1, ttl)
			c.awaitReady(c.servers...)
		})
	}
}

// featureLevel returns the highest feature level that a version supports.
func (c *cluster) featureLevel(v *version) (level int) {
	must(c.t, json.Unmarshal(output(c.t, c.command(v.client(), "level")), &level))
	return level
}

// startLoad starts a load process with each version's library. The function that it returns runs an
// action under that load, and then verifies the state.
func (c *cluster) startLoad(versions ...*version) (step func(name string, action func())) {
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
