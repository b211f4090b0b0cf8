// Package procs manages the processes of a fault test: servers, members, lock holders and clients.
// Each runs the berth binary and writes a log to the run directory. A [Process] can be started,
// stopped, killed, paused and restarted.
//
// On Linux no process outlives its parent. However the parent dies, the kernel sends SIGKILL to its
// children, even to paused ones.
//
// A [Site] is where processes run: either a [Machine], which uses the loopback interface, or a
// switchnet.Host.
//
// Each running process has one goroutine, until it exits. A Machine has one goroutine until Close,
// locked to the thread that is the parent of its processes.
package procs
