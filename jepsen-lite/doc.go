// Package jepsenlite is the root of berth's fault tests. They run clusters, members and lock
// holders under partitions, pauses, crashes, disk failures and clock skew, and then check the
// recorded history against berth's guarantees. docs/fault-tests.md explains how to run them.
//
// This package has only what the commands berth fault and berth check call. It is test tooling, so its
// names may change.
//
// The packages in internal, from the lowest layer to the highest:
//
//	switchnet  hosts: network namespaces joined by a switch that delays and drops frames
//	lossyfs    a FUSE file system that simulates power loss and I/O errors
//	clockskew  builds of Go programs whose clocks drift and jump
//	procs      child processes that can be killed, paused and restarted
//	history    the record of a run, and its file format
//	rundir     the directory that a run leaves
//	incident   failures of an application, from which berth must recover
//	workload   the behavior of clients, members and lock holders
//	nemesis    fault plans derived from a seed, and fault injection
//	replay     replay of the committed log against a reference model
//	check      one checker for each guarantee
//	checktest  a generator of valid histories, to test the checkers
//	report     the HTML report of a run
//	judge      checks a run directory and writes its report (berth check)
//	runner     runs one scenario on real processes (berth fault run)
//	overlay    builds with patched source files
//	mutants    deliberate bugs that the fault tests must detect
//	sim        whole clusters in virtual time
//
// berth fault app tests the user's own service instead. It starts at internal/faultapp.
//
// Smaller fault tests live next to the code that they cover. They run under go test in virtual
// time, on the simulated network and disks of package raftnodetest:
//
//	raftnode        bootstrap; moved, wiped and removed servers; failover; failing disks;
//	                the known defects of hashicorp/raft
//	lookupclient    partitioned, paused and killed members under load
//	fsm, snapshot   one log yields one state, regardless of restarts
package jepsenlite
