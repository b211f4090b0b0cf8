package workload

import (
	"context"
	"time"
)

// keepEvery is how often a keeper looks after its identity. Not longer: when the owner's lease is over, somebody else is to own it
// within a fraction of a lease.
const keepEvery = 150 * time.Millisecond

// keptKey is the key of the identity that is kept at a member.
func keptKey(member string) string { return "kept-" + member }

// keep has an identity be owned, by that member when it can be, until ctx ends. Nobody removes it: so each member that is well has
// something to own at any moment.
func (a *asker) keep(ctx context.Context, member string) {
	id := a.identity(keptKey(member))
	for ctx.Err() == nil {
		op, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		owner, _ := a.Place(op, id) // why it is not known is in the history
		cancel()
		a.mu.Lock()
		a.kept[member] = owner == member
		a.mu.Unlock()
		if owner != "" && owner != member {
			op, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
			a.Move(op, id, member)
			cancel()
		}
		pause(ctx, keepEvery)
	}
}

// readTimeoutShort bounds a look-up of a reader. Not longer: a server that is cut off answers none of what is not settled there, and those that
// are asked for next would come too late to see what it does answer.
const readTimeoutShort = 150 * time.Millisecond

// read looks up what others ask about, until ctx ends. It uses nothing of what may be asked for.
func (a *asker) read(ctx context.Context) {
	for ctx.Err() == nil {
		keys := a.pool.current()
		op, cancel := context.WithTimeout(context.WithoutCancel(ctx), readTimeoutShort)
		_ = a.LookupLeased(op, a.identity(keys[a.Random.IntN(len(keys))])) // what came of it is in the history
		cancel()
		a.rest(ctx)
	}
}
