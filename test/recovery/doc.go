// Package recovery tests that a large fleet with TLS returns by itself after a fault, and that the
// handshakes of some members cost the others no lease.
//
// It runs real servers and members in virtual time. The members have unlimited CPU time, as if each had
// its own machine. Each server has two cores and a run queue, in which its handshakes, reads and writes
// wait for each other. So the results do not depend on this machine's speed or load.
//
// To simulate a large fleet, the model charges the servers for each running member as much as many members
// would cost. It charges for requests and events only their reads and writes, so real servers are slower than
// the model. To see the figures:
//
//	TEST_LONG=1 go test -v ./test/recovery
//	TEST_LONG=1 go test -v ./test/recovery -run Recovery/RSA-2048-3000-direct/power-cut -fleet 6000
package recovery
