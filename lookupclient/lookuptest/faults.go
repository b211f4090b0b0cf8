package lookuptest

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Kill simulates a crash of a server's process. Its connections break immediately, without a
// graceful shutdown, and its data directory is kept. Kill does nothing if the server is not
// running.
func (c *Cluster) Kill(server string) {
	c.t.Helper()
	if s := c.server(server); s.Node != nil {
		s.Kill()
		c.changeFaults(func() {}) // s.Kill cuts and then heals the server's links, so restore the faults
	}
}

// Restart starts a server from its data directory, killing it first if it is running.
func (c *Cluster) Restart(server string) {
	c.t.Helper()
	c.Kill(server)
	c.server(server).Start()
}

// Pause makes a server, client host or member look like a stopped process to all other hosts. It
// neither sends nor receives, but its connections stay open. Its goroutines and clock keep running.
func (c *Cluster) Pause(host string) {
	c.t.Helper()
	c.requireHosts(host)
	c.changeFaults(func() { c.paused[host] = true })
}

// Resume undoes [Cluster.Pause].
func (c *Cluster) Resume(host string) {
	c.t.Helper()
	c.requireHosts(host)
	c.changeFaults(func() { delete(c.paused, host) })
}

// Cut partitions two hosts (servers, client hosts or members) in both directions. As with TCP, data
// in flight is delayed, not lost.
func (c *Cluster) Cut(a, b string) {
	c.t.Helper()
	c.requireHosts(a, b)
	c.changeFaults(func() { c.cut[pair(a, b)] = true })
}

// CutMember partitions a member from all servers. The member stops its activations when its lease
// expires.
func (c *Cluster) CutMember(name string) {
	c.t.Helper()
	for _, s := range c.Servers() {
		c.Cut(name, s)
	}
}

// HealMember undoes [Cluster.CutMember].
func (c *Cluster) HealMember(name string) {
	c.t.Helper()
	c.requireHosts(name)
	for _, s := range c.Servers() {
		c.changeFaults(func() { delete(c.cut, pair(name, s)) })
	}
}

// Heal undoes every Cut and Pause.
func (c *Cluster) Heal() {
	c.changeFaults(func() {
		clear(c.cut)
		clear(c.paused)
	})
}

// ExpireMember ends a member's incarnation, as an operator would. It waits until the member has
// stopped or its lease has expired. Unless it is partitioned, the member rejoins as a new
// incarnation.
func (c *Cluster) ExpireMember(name string) {
	c.t.Helper()
	c.requireHosts(name)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	api := apiv1.NewMembersClient(c.Client().Conn())
	req := &apiv1.ExpireMemberRequest{Name: name, Wait: durationpb.New(time.Second)}
	for {
		resp, err := api.ExpireMember(ctx, req)
		if err != nil {
			c.t.Fatalf("lookuptest: expire %s: %v", name, err)
		}
		if resp.Done {
			return
		}
		req.Incarnations = resp.Incarnations
	}
}

// requireHosts fails the test if any of the hosts does not exist.
func (c *Cluster) requireHosts(hosts ...string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range hosts {
		if !slices.Contains(c.hosts, h) {
			c.t.Fatalf("lookuptest: unknown host %q: must be one of %v", h, c.hosts)
		}
	}
}

// pair returns the two names, sorted.
func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// isPaused reports whether a host is paused.
func (c *Cluster) isPaused(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.paused[host]
}

// changeFaults calls change with c.mu held, and then updates every network link to match c.cut and
// c.paused.
func (c *Cluster) changeFaults(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	for _, a := range c.hosts {
		for _, b := range c.hosts {
			if a != b {
				c.servers.Network.Cut(a, b, c.paused[a] || c.paused[b] || c.cut[pair(a, b)])
			}
		}
	}
}
