// Package overload decides when a client sends a resolution, after the leader has rejected some as
// OVERLOADED. Calls, hedges and retries would otherwise take the processors from the activations that
// they wait for. Each kind has two limits of its own, because it may run on other members:
//
//	limit   applies to           a call past it                   grows with
//	budget  the rate of retries  backs off again                  successes and time
//	window  the calls in flight  waits in a queue, with no timer  time
//
// The client chooses which of them a call meets:
//
//	call                           first attempt  retry after OVERLOADED
//	for a new identity             window         backoff, budget, window
//	for one that has a placement   immediately    backoff, budget, window
//	from Kind.Activate, or Invoke  immediately    backoff, budget
//	with Config.Attempts           immediately    backoff
//
// A window has no limit at first:
//
//   - It gets one if the leader rejects a call as OVERLOADED, many resolutions are unfinished, and the
//     process lacks CPU time. Otherwise retries do better: they find new members and placements sooner.
//   - Each rejection lowers the limit to a share of the calls that are still in flight. The leader has
//     admitted those, and they are more than enough to keep the members busy.
//   - A timer raises the limit four times a second.
//   - The limit ends if the process has CPU time again. It also ends after three seconds without a
//     rejection, in which no call has waited or none has placed an identity. So neither an outage nor
//     stuck calls hold up the queue.
package overload
