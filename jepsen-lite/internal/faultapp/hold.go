package faultapp

import (
	"time"

	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// holdTriesMax limits the tries to hold a statement, before it is reported as not tested.
const holdTriesMax = 3

// heldWrite is a write with a statement in a trap.
type heldWrite struct {
	*holdproxy.Trap
	key       *key
	owner     *instance
	begin     holdproxy.Mark
	responded func() bool
	response  *response // set once responded returns true
}

// tryHold starts a write, and waits until a statement is held. It returns nil if none came. It sends the
// write directly to the owner, because a forwarding instance would respond 502 and hide a late acknowledgement.
func (a *attempt) tryHold(k *key, owner *instance, s statement, wait time.Duration) *heldWrite {
	w := &heldWrite{key: k, owner: owner, begin: k.watch.Mark()}
	k.watch.Follow()
	w.Trap, _ = k.watch.Trap(owner.itself, w.begin, s.at) // if it is too late, the trap stays empty
	number := k.writes.Load() + 1
	w.responded = a.background(func() { w.response = a.send(a.workload.write, k, owner) })
	if !a.poll(wait, w.Caught) {
		w.Release()
		return nil
	}
	a.note(k, "statement %d of write %d is held between %s and the database", s.number, number, owner.name)
	return w
}

// hold holds a statement of a write to a new key. It returns nil if that stays untested.
func (a *attempt) hold(s statement) *heldWrite {
	for range holdTriesMax {
		owner, k := a.ownedKey()
		if w := a.tryHold(k, owner, s, reactionTime); w != nil {
			return w
		}
	}
	a.heal()
	a.noteMissing(s, "a write")
	return nil
}

// holdAll holds each statement in the write of another key, or as many as the service's pool of
// connections and its locks allow.
func (a *attempt) holdAll(owner *instance, keys []*key, statements []statement) (held []*heldWrite) {
	wait := reactionTime
	for i, s := range statements {
		// This write needs a new connection, whose settings would take the place of a statement at the start.
		if i > 0 && s.at.Named == 0 && !a.warmUp(keys[i], owner) {
			break
		}
		w := a.tryHold(keys[i], owner, s, wait)
		if w == nil {
			break
		}
		held = append(held, w)
		wait = raceTime // the service's timeout for the first write is now running
	}
	return held
}

// warmUp writes a key, and reports whether the owner has responded promptly.
func (a *attempt) warmUp(k *key, owner *instance) bool {
	k.watch.Follow()
	prompt := a.poll(raceTime, a.background(func() { a.send(a.workload.write, k, owner) }))
	a.awaitQuiet(k)
	return prompt
}

// deliver sends a held statement to the database, and waits for the response and for the sender's next
// statements. The statement may have to wait for a lock, so no response is no failure.
func (a *attempt) deliver(w *heldWrite, wait time.Duration) {
	a.note(w.key, "the held statement reaches the database")
	w.Release()
	a.poll(wait, func() bool { return w.Answered() || w.DatabaseLeft() })
	a.awaitQuiet(w.key)
}
