// Package rafttransport is the network transport that berth gives hashicorp/raft. It wraps
// [raft.NetworkTransport] and works around that library's defects in replication, elections and
// snapshot transfer, which docs/raft.md lists. It knows nothing of berth's state machine.
//
// Some workarounds must also intercept Raft's stores, so the package wraps those too:
// [Transport.LogStore] retains the entries that a lagging peer needs, and [Transport.VoteStore]
// withholds the vote of a server that may have lost its disk.
//
// # Goroutines
//
// One goroutine delivers incoming requests to Raft. There is one more for each AppendEntries or
// TimeoutNow request in flight, and one at each end of a snapshot transfer. [Transport.Wait] waits
// for all of them.
package rafttransport
