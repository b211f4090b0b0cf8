// Package isolation decides which identities and members are at fault when activations fail or
// members die. docs/internals/architecture.md explains the rules.
//
// Its types read no clock, do no I/O and are not safe for concurrent use. The leader passes them
// changes, a view and the time, and proposes the commands that they return. The evidence starts
// empty in each tenure.
//
// # Crash loops
//
// If three identities of a kind have failed to load within 16s, berth assumes a shared cause such
// as their database, and keeps the blocks for failed loads at 1s. The identities are then served
// within about 2s after the database returns. A load that still hangs at that time must first time
// out.
//
// The count of crashes starts again after an activation has served a request, run for 10s or
// stopped cleanly, ten to fifteen minutes after the last crash, and at an unblock.
//
// # Unhealthy members
//
// A member whose last attempts timed out can be skipped for up to 13s after a shared dependency
// returns.
//
// A member is unhealthy for a particular kind. It gets an identity of that kind only if no other
// member can take it, or if you move one there. Every 10s it gets one placement as a probe. It is
// healthy again if an activation succeeds, if it restarts, or if no placement comes for the probe
// within 3s.
//
// A watch reports each change of health as an event with the member's state, usually MEMBER_LIVE.
package isolation
