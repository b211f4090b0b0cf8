// Package consensus is the layer that hosts hashicorp/raft. It has no code of its own.
//
//	raftgroup      the Raft group: proposals and tenures (periods of leadership)
//	rafttransport  the transport of Raft's messages
//	storage        the data directory
//	failover       replacing a leader that has failed or is slow
//	termprobe      confirming the leader for lookups, without a write
//	events         an in-memory buffer of recent events
//	grouptest      clusters of Raft groups, for tests
package consensus
