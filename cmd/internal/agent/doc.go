// Package agent makes an HTTP or WebSocket service a member, for berth agent. See docs/agent.md.
//
// An [Agent] has two halves. The frontend matches each request to a route, and passes it to package
// httproute, which forwards it to the owner's agent or runs it inside this member. The supervisor
// runs the service as a child process. Each run of the service has its own member, and both end
// before the next run starts. run.go has the states of a run.
//
// Within the stop timeout and the leave timeout, an agent that has its lease kills no service that
// makes progress, and a graceful stop loses no save and fails no request.
//
// Invariants, each of which has a mutant:
//   - A1. A request for a key reaches the service only inside [lookupclient.Member.Do].
//   - A2. If the lease is lost, or a deactivate hook fails for good, the agent kills every process
//     of the service before another member gets the key.
//   - A3. The agent declares an incarnation stopped only after all those processes have exited.
//   - A4. No request from outside reaches a hook, or carries its own identity or epoch header.
//
// # Time limits of hooks
//
// A deactivate hook is retried. The agent gives up after --stop-timeout (10s) without progress:
//
//   - If the hook fails, the time starts again whenever another key's deactivate succeeds.
//   - If the hook does not respond, the time starts again whenever the service sends data for any
//     request or hook. If other requests are waiting too, the agent adds --response-timeout.
//   - In all, a key gets six stop timeouts or --leave-timeout, whichever is longer, and at most 30
//     minutes.
//   - If the service reads an upload and responds to no health check, these times start after that
//     upload, at most 10 minutes later.
//
// start gets more time in a busy service in the same way, based on --hook-timeout.
//
// # Time limits of a shutdown
//
// The steps share --leave-timeout:
//
//  1. The agent serves its keys until the GETs that were running have response headers, for up to
//     --stop-timeout (10s), and then closes the keys' sockets. Running requests may finish until
//     --stop-timeout is left for the save, so for 20s by default. If you set --stop-timeout, they
//     get at most that. New requests wait for the next owner, for up to the --leave-timeout of the
//     agent that received them, but between 15s and 2 minutes.
//  2. With hooks, it deactivates and releases each key, and then sends SIGTERM to the service.
//     Without hooks, it sends SIGTERM, waits for the service to exit, and then releases all keys.
//     The service has --stop-timeout to exit. If you set none of --stop-timeout, --hooks and
//     --leave-rate, it may also save until 3s before --leave-timeout.
//  3. It keeps forwarding for --shutdown-delay (5s), with Connection: close, while load balancers
//     and other agents notice the shutdown. With a delay of 0, a request that arrives just as the
//     port closes can fail.
//  4. It closes its ports, and gives the requests that it forwards the remaining time, or at most
//     --stop-timeout if you set it.
//
// If you do not set --leave-timeout, it is at least 10s more than twice --stop-timeout, and 10s
// more than --shutdown-delay.
package agent
