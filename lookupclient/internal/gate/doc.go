// Package gate decides whether and when a request may run inside one activation. It admits requests, gives
// those of a serial kind their turns, limits how long a handler may take, and ends the requests when the
// activation stops. It runs on the callers' goroutines, and knows nothing of the cluster or of stored values.
//
// An activation embeds a [Gate], and implements [Owner]. For each handler, it creates a [Request], and calls
// [Request.Admit], the handler and [Request.Finish]. The request's [Class] says what the request is.
//
// # States of a gate
//
// A gate is open until [Gate.Close], and never opens again. A closed gate rejects new and queued requests, and
// cancels its subscribers. Running handlers continue, and the last one to return notifies the owner.
// There are two exceptions: see [Gate.SpareJobs], and the calls that return to their activation in enqueue.
//
// # States of a request
//
// The requests of a serial kind run one at a time, and each such period is a turn. A handler can give up its
// turn and take another, to share a write with other handlers ([Turn.Share]), or to watch a value ([Turn.Park]).
//
//	state    event                                 function            next state
//	(new)    no other request has the turn         enqueue             running
//	(new)    another request has the turn          enqueue             queued
//	queued   the one ahead returns or yields       Finish, waitBehind  running
//	queued   it times out, or is canceled          Finish              finished
//	queued   the gate closes                       rejectQueued        finished
//	running  its change waits for a batch          yield               yielded
//	running  earlier changes must return first     yieldToReady        ready
//	running  the handler returns                   Finish              finished
//	running  it begins to watch the value          park                parked
//	parked   its watch ends                        unpark              yielded
//	yielded  another request has run its change    PassOn              ready
//	yielded  the one ahead returns or yields       Finish, waitBehind  running
//	ready    the one ahead returns or yields       Finish, waitBehind  running
//
// A yielded or ready request also finishes if its handler has left the call to another goroutine, and returns.
// A parked request counts as a subscriber. The queue has three parts:
//
//  1. The request that has the turn.
//  2. The ready requests, whose changes have run, in the order of those changes.
//  3. New requests, and those whose changes are pending, in the order in which they began to wait.
//
// # Invariants
//
//   - In a serial kind, at most one handler of a class that takes turns is running.
//   - Admit fails only before the handler has started, so the caller may retry. For that reason, closing the gate
//     rejects neither a yielded nor a ready request.
//   - A context is never read under the gate's mutex, because it may belong to the application.
package gate
