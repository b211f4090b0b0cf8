// Package runrecord proves that a member's process has exited. Each incarnation holds a lock on a
// record in a run directory, and the kernel releases the lock when the process is gone.
//
// These are the rules of docs/internals/leases.md#takeover that the package implements:
//
//   - T2. The holder locks a record before it writes it, and empties it before it unlocks it. So
//     only the end of the process leaves a record complete and unlocked.
//   - T3. A free lock is proof only on the original file: in the same boot, with the same device
//     and inode, and on a local file system.
//   - T4. An agent's service can outlive the agent, so the [Reaper] skips an agent's records.
//
// On systems other than Linux, [Open] returns an error.
package runrecord
