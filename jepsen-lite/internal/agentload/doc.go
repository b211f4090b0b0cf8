// Package agentload is the workload of the scenarios that run berth agent: an HTTP service of fenced
// counters, and its clients.
//
// The service knows nothing of leases. It records a hold on each of its counters until the deactivate
// hook succeeds or its process ends, so only the agent can keep two holds from overlapping. The
// workload stays within what the agent promises:
//
//   - A service without hooks does not learn of a move, so counters move only with hooks.
//   - A paused agent cannot kill its service, so the service records no holds after [AgentPaused].
//   - A process that the agent cannot kill must end within the lease, as the child of [Crash] does.
package agentload
