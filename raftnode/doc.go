// Package raftnode is one berth server, as a library: it replicates the cluster's state with the other servers, and answers the API.
//
// Open starts a server from a Config and returns at once. In the background the server finds the others, forms a cluster with
// them or takes its place in it again, and serves. Use the same Config at every start. Wait returns when the server has ended,
// by Close or by itself; the error says why, and what to do.
//
// # Requirements
//
// On Linux, leases use CLOCK_BOOTTIME. That clock may stop while a virtual machine is paused,
// migrated, or saved and resumed. The server then trusts a read lease that has expired, and may
// return outdated lookups. If that can happen, set [Config.NoReadLeases] on all servers.
//
// A program that imports this package must stay on github.com/hashicorp/raft-boltdb/v2 v2.3.0.
// v2.3.1 imports github.com/hashicorp/go-metrics/compat, which does not exist in the go-metrics
// v0.7.0 that hashicorp/raft requires.
//
// # Parts
//
//	Node            this package: finds the others, wires the parts, and ends them in order
//	lease           the lease protocol, pure
//	raftnodetest    a network and disks for tests, in virtual time
//	internal/storage   the data directory
//	internal/port      the port between servers
//	internal/group     hashicorp/raft, hosted safely; commands and tenures
//	internal/events    what happened lately on this server, in memory
//	internal/leader    the work of a tenure: members' leases, activations, the barrier
//	internal/api       the API's calls
//	internal/gateway, internal/peerv1   generated: JSON for the API, and the calls between servers
//
// A program that runs a server does little more than this:
//
//	n, err := raftnode.Open(raftnode.Config{Name: "s1", DataDir: "/var/lib/berth", Join: peers, Expect: 3})
//	if err != nil {
//		return err // a *RefusedError says what to do
//	}
//	defer n.Close(context.Background())
//	return n.Wait() // ErrReopen: open it again with the same Config
//
// Restore makes the data directory of a new cluster's first server from a snapshot file.
//
// With Config.TracerProvider the API's calls are traced, down to the log entries that carry them. Node.Metrics has the metrics.
//
// DESIGN.md explains the decisions: how Raft is hosted, what a leader may promise, how servers find each other.
//
// # Goroutines
//
//	accept        port: connections of other servers              ends with Close
//	discover      asks the others who they are                    ends with Close
//	run           forms or joins the cluster, then registers      ends with Close
//	tenure        one per tenure: leader.Driver, promotions       ends with the tenure
//	serve ×4      gRPC on its port and for the JSON gateway, gRPC between servers, HTTP; ends with Close
//	health        keeps the gRPC health service                   ends with Close
//	member log    logs joins, leaves, expiries and blocks         ends with Close
//	read          one while reads of this server ask the leader   ends when none does
//	holding ×2    keeps this server's read lease, and acknowledges removals; ends with Close
//	end           closes the parts in order when the server ends  the last one
//
// # Locks
//
// Node.mu guards what changes as the cluster forms. It is never held while calling another package. The packages below have locks
// of their own, and hold none while they call Node, but for the methods of port.Host, which take Node.mu alone.
package raftnode
