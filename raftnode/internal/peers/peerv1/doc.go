// Package peerv1 is generated from peer.proto. It defines the calls that the servers of a cluster
// make to each other over the Raft port: read indexes, read leases, progress and registration. The
// connection's handshake (see package port) identifies the caller.
package peerv1
