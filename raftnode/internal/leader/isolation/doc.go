// Package isolation decides which identities and members are at fault when activations fail or
// members die. docs/internals/state-machine.md explains how it finds a poison identity.
//
// Its types read no clock, do no I/O and are not safe for concurrent use. The leader passes them
// changes, a view and the time, and proposes the commands that they return. The evidence starts
// empty in each tenure.
//
// That page also describes when blocks stay short, when the count of crashes
// starts again, and when a member becomes unhealthy or healthy. docs/failures.md is for operators.
//
// # Slow and failing activations
//
// These rules of this package and of the rest of the leader keep such activations from delaying
// others:
//
//   - Crash backoff. Trigger: an identity fails repeatedly. Effect: it is blocked, for longer each
//     time.
//   - Shared cause. Trigger: many identities fail together. Effect: their blocks stay short.
//   - Suspects. Trigger: an identity's owners die. Effect: it starts apart from others, and is then
//     blocked.
//   - Member health. Trigger: activations fail on one member only. Effect: placements skip the
//     member.
//   - Retries' share. Trigger: a placement has timed out. Effect: such placements get a quarter of
//     a member's MaxActivating.
//   - Backlogs. Trigger: a member's queue is long. Effect: admission avoids the member, or rejects
//     the request.
//   - Starter's window. Trigger: the leader's own placements are slow or fail. Effect: fewer start
//     together, unless the loads hang without a queue; failed and deleted identities have separate
//     windows.
//   - Starter's delay. Trigger: such a placement fails, or ends by itself. Effect: the next waits
//     for up to 10 s.
//   - Hung callbacks' share. Trigger: an alarm callback fails after a second or more. Effect: such
//     retries get three quarters of a member's concurrent callbacks.
//   - Callback's backoff. Trigger: an alarm callback fails. Effect: the next call waits for up to
//     10 s.
//
// The order for a suspect or a retry waits in orders.Tracker. It is in no member's queue, so
// admission does not count it.
package isolation
