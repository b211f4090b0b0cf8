// Package agent makes an HTTP or WebSocket service a member, for berth agent. See docs/agent.md.
//
// An [Agent] has two halves. The frontend matches each request to a route, and passes it to package
// httproute, which forwards it to the owner's agent or runs it inside this member. The supervisor
// runs the service as a child process. Each run of the service has its own member, and both end
// before the next run starts. run.go has the phases of a run, and stop.go the steps of its stop.
//
// Package routes finds a request's key, package service runs the processes, and package keys has one
// record for each key. keys/release.go says why a key is released, and plan.go how long a stop takes.
// Package link connects berth-state to the agent, and link_calls.go connects that to the member.
// work.go and jobs.go give the States to the member's host of stored work, in package keywork.
//
// Within the limits of its [StopPlan], an agent that has its lease kills no service that makes
// progress. If two wishes conflict, the earlier one wins:
//
//  1. No save is lost. It begins within a --leave-timeout that the user has set, and keys that have
//     only had rejections are saved last.
//  2. No admitted request fails. The agent admits a request only while it can give it --stop-timeout,
//     or as much as the first rule leaves.
//  3. Nobody waits.
//  4. No CPU is wasted.
//
// Raising --stop-timeout, --leave-timeout or --shutdown-delay leaves requests, the save and the
// service's exit at least the time that they had. The exception follows from the first rule: within a
// fixed --leave-timeout, a longer --stop-timeout gives the save time that running requests had.
//
// The agent does not guess what only the user knows. For example, it cannot tell a long poll from a
// slow request, so the user declares polls with --poll.
//
// Invariants, each of which has a mutant:
//   - A1. A request for a key reaches the service only inside [lookupclient.Member.Do].
//   - A2. If the lease is lost, or a deactivate hook fails for good, the agent kills every process
//     of the service before another member gets the key.
//   - A3. The agent declares an incarnation stopped only after all those processes have exited.
//   - A4. No request from outside reaches a hook, or carries its own identity or epoch header.
//   - A5. If another member has had a key since the service got it, and the service is not told of
//     releases, the key's next request reaches only new processes. See returned.go.
package agent
