// Package sim runs whole clusters in virtual time. It uses real servers, with Raft and their files,
// and real members, clients and lock holders, on an in-memory network. A seed determines all
// faults. One simulated minute takes about a second. Every observation is recorded in a history,
// which package check verifies.
//
//	go test ./jepsen-lite/internal/sim     # one seed, which it prints
//	make sim SEEDS=100 FIRST=1    # many seeds, deterministically; failures are shrunk
//
// # Plans
//
// A [Plan] holds what the seed decides in advance: the number of hosts, their clock rates (within
// the drift bound of the lease protocol), message latencies, and the faults. The [Kind] constants
// list the faults. Most are grouped into scenes, which are short sequences of faults aimed at one
// rule of the lease protocol. Every run has an opening and a closing scene, and one seed in 17
// starts with an [Overload]. One seed in seven has an [Incident] instead of all that; see
// [IncidentSeed]. After the last fault, every kind of operation must work again on every server,
// and the servers must agree.
//
// # Determinism
//
// Under plain go test the seed determines what happens and when, but not the order of runnable
// goroutines, so a seed that failed may pass. [Build] compiles the same tests against a patched
// runtime, using go build -overlay. One seed then produces one trace, down to the time of every
// message and every random number, regardless of the machine's load. Each process runs one seed.
// make determinism verifies this by running a seed in several processes.
//
// Code in such a binary must not collect garbage, lock a goroutine to its thread, or wait for
// anything outside the synctest bubble. Moving a single heap object is enough to change the trace,
// because the iteration order of a map with pointer keys depends on addresses. If two traces differ,
// find the first goroutine switch, random number or heap address that differs.
//
// The build removes these sources of nondeterminism:
//
//   - Random numbers, select order and timer ties come from seeded generators.
//   - There is no preemption or mutex starvation mode, GOMAXPROCS is 1, and the main goroutine is not
//     locked to a thread. A gRPC retry loop could then spin forever, so a goroutine yields after it
//     has made 4,096 channels in a row.
//   - The heap has a fixed base and no garbage collection. A counter fills type assertion caches.
//   - The environment and the program's path are on the heap, so the program re-executes a copy from
//     memory, with a fixed environment and its own directory.
//   - x/sys/unix keeps mmap addresses in a map, so mappings are sequential from a fixed address.
//
// # Coverage
//
// Quiet periods separate the scenes, because a new leader's wait for old read leases would hide bugs
// in member leases. Every 48 seeds, the combinations of opening and closing scenes repeat. Two in
// five seeds have timers instead of counters. An incident lasts 15 to 75 s, however the run is cut,
// and has accurate clocks and a lighter workload.
//
// Above seed 72, about one seed in seven has no read leases. One in 11 closes with an election that
// needs a new server, and a server that was down when it joined.
//
// Virtual time passes only while all goroutines wait, which would hide races between two steps of
// one goroutine. So in a third of the seeds, goroutines sometimes stall for up to a second before
// they take a mutex in berth's code. A goroutine that already holds a mutex never stalls: time cannot
// pass in a bubble while another waits for that mutex.
//
// # Limits
//
// The simulation does not cover data races, the kernel's TCP stack and disks, or real speed; the
// other fault tests do. It kills a server by isolating and then closing it, so unsynced data is not
// lost (see package lossyfs). The messages of a connection are delivered in order, as with TCP.
package sim
