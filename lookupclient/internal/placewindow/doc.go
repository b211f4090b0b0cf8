// Package placewindow limits the resolutions that a process has in flight, if their calls, hedges and
// retries take the processors from the activations that they wait for. The others wait in a queue, where
// they need no timer and make no call.
//
// Each kind has its own window, because it may run on other members. A window has no limit at first:
//
//   - It gets one if the leader rejects a call as OVERLOADED, many resolutions are unfinished, and the
//     process lacks CPU time. Otherwise retries do better: they find new members and placements sooner.
//   - Each rejection lowers the limit to a share of the calls that are still in flight. The leader has
//     admitted those, and they are more than enough to keep the members busy.
//   - A timer raises the limit four times a second.
//   - The limit ends if the process has CPU time again. It also ends after three seconds without a
//     rejection, in which no call has waited or none has placed an identity. So neither an outage nor
//     stuck calls hold up the queue.
package placewindow
