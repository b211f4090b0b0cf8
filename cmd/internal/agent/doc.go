// Package agent makes an HTTP or WebSocket service a member, for berth agent. See docs/agent.md.
//
// An [Agent] has two halves. The frontend matches each request to a route, and passes it to package
// httproute, which forwards it to the owner's agent or runs it inside this member. The supervisor
// runs the service as a child process. Each run of the service has its own member, and both end
// before the next run starts. run.go has the states of a run.
//
// Package routes finds a request's key, package service runs the processes, and package keys has one
// record for each key. keys/release.go says why a key is released, and plan.go how long a stop takes.
//
// Within the limits of its [StopPlan], an agent that has its lease kills no service that
// makes progress, and a graceful stop loses no save and fails no request.
//
// Invariants, each of which has a mutant:
//   - A1. A request for a key reaches the service only inside [lookupclient.Member.Do].
//   - A2. If the lease is lost, or a deactivate hook fails for good, the agent kills every process
//     of the service before another member gets the key.
//   - A3. The agent declares an incarnation stopped only after all those processes have exited.
//   - A4. No request from outside reaches a hook, or carries its own identity or epoch header.
package agent
