// Package port multiplexes all traffic between servers on one TCP port: Raft messages, gRPC calls
// between servers, and the discovery probes that precede bootstrap.
//
// Every connection starts with a handshake in which each side sends a [Greeting] with its cluster
// ID, server name and data directory ID. The connection is rejected with a reason, before Raft or
// gRPC reads from it, if it reached the wrong server, or if it comes from another cluster, a server
// whose disk was wiped, or a removed server. Servers can therefore be dialed by name, and their
// addresses may change at any time.
//
// [Open] starts listening. [Port.Raft] returns the Raft stream layer, which uses server names as
// addresses. [Port.Peer] returns the listener for gRPC between servers, and [Port.DialPeer]
// connects to another server's. [Port.Hello] probes an address. The server that owns the port
// implements [Host].
//
// Both handshake messages have this format:
//
//	"BRTH" │ version u8 = 1 │ kind u8 │ length u32, big-endian │ JSON, length bytes
//
// # Goroutines
//
// One goroutine accepts connections, and each accepted connection has one until its handshake
// completes. [Port.Close] closes all connections, dialed or accepted, and waits for these
// goroutines.
package port
