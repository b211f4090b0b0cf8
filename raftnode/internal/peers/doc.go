// Package peers is the layer in which servers call each other, apart from Raft's own messages. It has
// no code of its own.
//
//	peer, peerv1  gRPC between servers
//	bootstrap     discovery, forming or joining a cluster, registration
//	membership    adding, promoting and removing servers; leadership transfer
//	levels        the feature levels that the servers support
//	read          linearizable reads: ReadIndex and read leases
//	leaderwait    the queue of calls that wait for a leader
package peers
