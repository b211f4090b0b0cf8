package compat

import (
	"slices"
	"testing"
)

// checkRoles follows docs/upgrading.md under load: it upgrades a cluster whose certificates have no
// roles, because the first release issued them. It then gives them roles, and requires roles.
func checkRoles(t *testing.T, release, tree *version) {
	c := newCluster(t)
	first := release
	for first.previous != nil {
		first = first.previous
	}
	c.useTLS(first)
	issue := func(v *version, args ...string) {
		output(t, c.command(v.berth(), append([]string{"certs"}, args...)...))
	}
	as := func(name string) []string {
		return []string{"--tls-cert=certs/" + name + ".crt", "--tls-key=certs/" + name + ".key"}
	}
	flags := func(s *server, more ...string) []string {
		return slices.Concat(as(s.name), more, []string{"--member-ttl=10s"})
	}
	wantStatus := func(want int, name string, args ...string) {
		t.Helper()
		cmd := c.command(release.berth(), slices.Concat(args, c.clientFlags(), as(name))...)
		if b, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Fatalf("%v as %s: %v, want status %d\n%s", args, name, cmd.ProcessState, want, b)
		}
	}
	issue(first, "shop")
	issue(first, "forgotten")
	for _, s := range c.servers {
		issue(first, s.name, "--host", "127.0.0.1")
		c.serve(release, s, flags(s)...)
	}
	c.awaitReady(c.servers...)
	c.env = []string{"CERTIFICATE=shop"}
	step := c.startLoad(release, tree)

	s1, s2, s3 := c.servers[0], c.servers[1], c.servers[2]
	step("s1 is new and leads two old servers", func() { c.restart(tree, s1, flags(s1)...); c.elect(release, s1) })
	step("s2 is new, and s3 leads two new servers", func() { c.restart(tree, s2, flags(s2)...); c.elect(release, s3) })
	step("all servers are new", func() { c.restart(tree, s3, flags(s3)...) })
	wantStatus(0, "shop", "block", "cart/blocked")

	step("the certificates have roles", func() {
		for _, name := range []string{"s1", "s2", "s3", "all"} {
			issue(tree, name)
		}
		issue(tree, "shop", "--role", "member", "--kinds", "cart")
	})
	wantStatus(7, "shop", "unblock", "cart/blocked")
	wantStatus(0, "forgotten", "unblock", "cart/blocked")

	for _, s := range c.servers {
		step(s.name+" requires roles", func() { c.restart(tree, s, flags(s, "--require-roles")...) })
	}
	wantStatus(7, "forgotten", "list")
	wantStatus(0, "shop", "list")
}
