package compat

import (
	"strings"
	"testing"
)

// checkCordon cordons a member in a cluster of both versions, as an operator and through its own
// linger. Each version leads once. If the release cannot cordon, the command must fail. Either way
// the member must keep its placements.
func checkCordon(t *testing.T, release, tree *version) {
	c := newCluster(t)
	for i, v := range []*version{release, release, tree} {
		c.serve(v, c.servers[i], "--timing=wan", "--member-ttl=10m")
	}
	c.awaitReady(c.servers...)
	supported := release.atLeast("0.3.0")
	for _, leader := range c.servers[1:] {
		c.elect(release, leader)
		name := "under-" + leader.name
		p := start(t, c.command(tree.client(), "linger", c.addresses(), name))
		p.next()
		for _, s := range c.servers {
			b, err := c.command(tree.berth(), "member", "cordon", name, "--server="+s.grpc).CombinedOutput()
			if refused := strings.Contains(string(b), "UNSUPPORTED_VERSION"); refused == supported || (err == nil) != supported {
				t.Errorf("cordon through %s, with leader %s: got %v: %s", s.name, leader.name, err, b)
			}
		}
		_, err := p.stdin.Write([]byte("leave\n"))
		must(t, err)
		p.next()
		if status := p.wait(); status != 0 {
			t.Errorf("got exit status %d, want 0:\n%s", status, p.logTail())
		}
	}
	c.checkDigests("after the cordons")
}
