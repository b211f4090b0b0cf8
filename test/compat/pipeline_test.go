package compat

import "testing"

// checkPipeline makes calls with the release's messages on the pipeline of each server in a cluster
// of both versions. Each version leads once.
func checkPipeline(t *testing.T, release, tree *version) {
	c := newCluster(t)
	for i, v := range []*version{release, tree, tree} {
		c.serve(v, c.servers[i], "--timing=wan", "--member-ttl=10m")
	}
	c.awaitReady(c.servers...)
	for _, leader := range c.servers[:2] {
		c.elect(release, leader)
		for _, s := range c.servers {
			output(t, c.command(release.client(), "pipeline", s.grpc, s.name+"-under-"+leader.name))
		}
	}
}
