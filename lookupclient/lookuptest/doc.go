// Package lookuptest runs a berth cluster within the process of a test, with faults on demand. It is for tests of programs that use
// lookupclient.
//
//	func TestCart(t *testing.T) {
//		c := lookuptest.Start(t, lookuptest.Config{Members: []lookupclient.MemberConfig{
//			{Name: "shop-1", Kinds: map[string]lookupclient.Kind{"cart": {Run: runCart}}},
//		}})
//		p, _, err := c.Client().Place(ctx, placement.Identity{Kind: "cart", Key: "42"})
//		c.CutMember("shop-1") // its activations end by its own clock; then the cart can be placed elsewhere
//		c.Kill(c.WaitLeader())
//		…
//	}
//
// The servers are real ones, with Raft and data directories, on a network in memory. The hosts of that network are the servers (s1,
// s2 …), the clients, and the members by their names. A test can cut and heal the links between hosts, and kill a server and start it
// again on its data.
//
// Because the servers are real, a module that imports this package must stay on
// github.com/hashicorp/raft-boltdb/v2 v2.3.0. Package raftnode explains why v2.3.1 does not build.
//
// # Virtual time
//
// Within a bubble of testing/synctest the same cluster runs in virtual time: a test that waits an hour for a lease to run out is done
// at once. Start the cluster within the bubble, and have everything use its clock: give [Cluster.Now] to SessionConfig.Now,
// MemberConfig.Now and contract.Config.Now. Members that this package joins have it already.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := lookuptest.Start(t, lookuptest.Config{})
//		s, err := c.Client().OpenSession(ctx, lookupclient.SessionConfig{Holder: "ci", Now: c.Now})
//		…
//	})
//
// These tests do not show how fast disks and networks are, nor what happens when a process is really stopped. For that, use berth dev.
package lookuptest
