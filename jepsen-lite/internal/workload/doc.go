// Package workload generates the load of a fault test and records it in a history:
//   - Clients place, look up, move and remove identities.
//   - Members activate identities, record the intervals in which they consider themselves the
//     owner, and write to a resource that is fenced by the epoch.
//   - Lock holders do the same with locks.
//   - Members also host counters (see [CounterHost]), whose requests read, modify and write. Some
//     are passivated, and the others are always on and rebalanced.
//   - Members can host timers, which store deadlines and set alarms for them.
//   - Members can host chats, to which clients keep WebSockets and gRPC streams open.
//   - Watchers follow the event stream, and an exporter saves the state of random servers.
//   - One client per member pins an identity to that member, so that it always owns something.
//   - A [Flood] overloads the cluster with placements. It checks its own results.
//
// All tiers share [Caller], [Contender], [Watcher], [DrawOperation], [DrawLockRequest],
// [ActivateOnDemand], [DisplaceOnDemand] and [Export]. These define the requests, their retries and
// what is recorded. In virtual time, package sim chooses the timing and the identities. It also records ownership intervals
// itself, because it knows their exact bounds.
//
// The rest of the package is for real processes. [Clients] runs inside the test process.
// [RunMember], [RunLocker] and [RunClientProcess] run in separate processes, so that they can be
// killed and paused. Each start of such a process writes its own history (see [NewFile]), and the test merges
// them. [Resource] runs in the test process, where no fault affects it, and decides the order of
// writes.
//
// To keep the linearizability check tractable, at most [ClientsMax] clients use one identity, and a
// fresh identity replaces it after a bounded number of operations.
package workload
