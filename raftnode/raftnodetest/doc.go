// Package raftnodetest runs servers in tests, on an in-memory network whose links can be cut or
// delayed in either direction. Everything works in the virtual time of [testing/synctest], provided
// that it is created inside one bubble. An hour of cluster time then passes quickly, and a leaked
// goroutine fails the test.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := raftnodetest.NewCluster(t, 3, nil)
//		defer c.Close()
//		l := c.Leader(nil)
//		l.Isolate(true)     // from the other servers, not from clients
//		next := c.Leader(l) // waits for a new leader
//		conn := c.Dial("client", next)
//		…
//	})
//
// The main types are:
//   - [Cluster] and its [Server]s, which can be stopped, killed, isolated and restarted. They use
//     real data directories and real Raft, and [Now] as their lease clock.
//   - [Network] and [Host], which also connect clients and members.
//   - [Disk], a slow, failing or stalled Raft log for tests of the layers below the Node.
//
// Virtual time does not model the speed of disks and CPUs, or clocks that run at different rates.
package raftnodetest
