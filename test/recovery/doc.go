// Package recovery tests that a large fleet with TLS returns by itself after a fault, and that the
// handshakes of some members cost the others no lease.
//
// It runs real servers and members in virtual time. The members have unlimited CPU time, as if each had
// its own machine. Each server has two cores and a run queue, in which its handshakes, reads and writes
// wait for each other. So the results do not depend on this machine's speed or load.
//
// One member that runs costs the servers as much as many would. The model omits the cost of requests and
// events beyond their reads and writes, so it flatters the servers. To see the figures:
//
//	TEST_LONG=1 go test -v ./test/recovery
//	TEST_LONG=1 go test -v ./test/recovery -run Recovery/RSA-2048-3000-direct/power-cut -fleet 6000
package recovery
