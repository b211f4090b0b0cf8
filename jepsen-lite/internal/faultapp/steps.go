package faultapp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// quietTime is how long a key must have no statement before its owner counts as idle.
const quietTime = 100 * time.Millisecond

var errKeyLeft = errors.New("an instance did not keep a new key; if it loses its lease on a busy machine, raise --lease")

// write changes a key, and retries until a write is acknowledged.
func (a *attempt) write(k *key, via *instance) { a.fail(a.retry(a.workload.write, k, via)) }

// read reads each key through each instance.
func (a *attempt) read(keys ...*key) {
	for _, k := range keys {
		a.ensureWritten(k)
		for _, via := range a.cluster.instances {
			a.fail(a.retry(a.workload.read, k, via))
		}
	}
}

// ensureWritten writes a key that may not exist, because its read could have any response.
func (a *attempt) ensureWritten(k *key) {
	if !k.written.Load() {
		a.write(k, a.cluster.instances[0])
	}
}

// attemptRequest repeats a request a few times, and accepts that it fails. After an error of its database,
// a service may reject a key until that moves.
func (a *attempt) attemptRequest(t *template, k *key, via *instance) {
	const triesMax = 3
	for tries := 1; !a.send(t, k, via).usable && tries < triesMax; tries++ {
		a.sleep(quietTime)
	}
}

// startRead reads a key in the background, unless that would change it.
func (a *attempt) startRead(k *key, via *instance) (finished func() bool) {
	return a.background(func() {
		if a.workload.hasRead() {
			a.send(a.workload.read, k, via)
		}
	})
}

// writer writes a key in the background, and retries each write until it is acknowledged.
type writer struct {
	missing atomic.Int32
	stopped atomic.Bool
}

func (w *writer) acknowledged() bool { return w.missing.Load() == 0 }

// stop ends the retries.
func (w *writer) stop() { w.stopped.Store(true) }

// startWrites starts a sequence of n writes through each of the instances.
func (a *attempt) startWrites(k *key, n int, vias ...*instance) *writer {
	w := &writer{}
	w.missing.Store(int32(n * len(vias)))
	for _, via := range vias {
		a.background(func() {
			for i := 0; i < n && a.retryUntil(w.stopped.Load, a.workload.write, k, via) == nil; i++ {
				w.missing.Add(-1)
			}
		})
	}
	return w
}

// startSixWrites spreads six concurrent writes over two or three instances.
func (a *attempt) startSixWrites(k *key, vias ...*instance) *writer {
	a.note(k, "6 writes start at once")
	return a.startWrites(k, 1, slices.Repeat(vias, 6/len(vias))...)
}

// startTwoWrites writes twice in a row. After only one write, a counter would have the same value as in
// the held statement, which could then do no visible harm.
func (a *attempt) startTwoWrites(k *key, via *instance) *writer { return a.startWrites(k, 2, via) }

// nextOwner returns the next instance in turn, when all instances are ready.
func (a *attempt) nextOwner() *instance {
	owner := a.cluster.instances[a.turns%len(a.cluster.instances)]
	a.turns++
	a.awaitInstances()
	return owner
}

// placeOnlyAt makes owner get the keys that the steps place. A move would choose the owner too, but a
// service that saves only on SIGTERM must pass deploy.
func (a *attempt) placeOnlyAt(owner *instance, steps func()) {
	a.fail(a.cluster.cordonOthers(a.ctx, owner, true))
	steps()
	// The cordons must end even if the attempt has failed.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(a.ctx), reactionTime)
	defer cancel()
	a.fail(a.cluster.cordonOthers(ctx, owner, false))
}

// writeAsOwner makes the first write of a key, within placeOnlyAt.
func (a *attempt) writeAsOwner(k *key, owner *instance) {
	a.write(k, owner)
	if a.ownerOf(k) != owner {
		a.fail(errKeyLeft)
	}
	a.note(k, "%s%s", owner.name, appcheck.StepOwns)
}

// keyOf returns a new key that an instance owns and has written.
func (a *attempt) keyOf(owner *instance) (k *key) {
	a.placeOnlyAt(owner, func() {
		k = a.newKey()
		a.writeAsOwner(k, owner)
	})
	a.awaitQuiet(k)
	return k
}

// ownedKey returns the next instance in turn, and a key of it.
func (a *attempt) ownedKey() (*instance, *key) {
	owner := a.nextOwner()
	return owner, a.keyOf(owner)
}

// ownerOf returns nil if the key has no settled placement.
func (a *attempt) ownerOf(k *key) *instance {
	list, err := a.cluster.placements(a.ctx, k)
	a.fail(err)
	for _, in := range a.cluster.instances {
		if len(list) > 0 && in.hasAddress(list[0].Address) {
			return in
		}
	}
	return nil
}

// requestMove tries once to move a key. The caller checks where it is afterwards.
func (a *attempt) requestMove(k *key, to *instance) {
	list, err := a.cluster.placements(a.ctx, k)
	a.fail(err)
	ctx, cancel := context.WithTimeout(a.ctx, reactionTime)
	defer cancel()
	for _, p := range list {
		id := placement.Identity{Kind: p.Kind, Key: p.Key}
		_, _ = a.cluster.client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: to.member, Epoch: placement.Epoch(p.Epoch)})
	}
}

func (a *attempt) move(k *key, to *instance) {
	a.await("a move to "+to.name, a.stepTimeout(), func() bool {
		if a.ownerOf(k) == nil {
			a.ensureWritten(k)
			a.fail(a.retry(a.workload.read, k, to)) // places the key
		}
		a.requestMove(k, to)
		return a.ownerOf(k) == to
	})
	a.note(k, "%s%s", appcheck.StepMoves, to.name)
}

// awaitInstances ends all faults, restarts the instances that have exited, and waits for all of them.
func (a *attempt) awaitInstances() {
	a.heal()
	for _, in := range a.cluster.instances {
		if a.failed() {
			return
		}
		if err := a.cluster.ensureReady(a.ctx, in); err != nil {
			a.fail(fmt.Errorf("%w: %w; see %s", errUnavailable, err, in.log))
		}
	}
}

// readStored reads what the database has, by moving each key first. Its owner's memory would hide a
// damaged row, and the owner's next write would repair that row.
func (a *attempt) readStored(keys ...*key) {
	a.awaitInstances()
	for _, k := range keys {
		if owner := a.ownerOf(k); owner != nil {
			a.move(k, owner.next)
		}
	}
	a.read(keys...)
}

// awaitQuiet waits for the statements that a service sends in the background.
func (a *attempt) awaitQuiet(k *key) {
	a.poll(lockTime, func() bool {
		before := k.watch.Mark()
		a.sleep(quietTime)
		return k.watch.Mark() == before
	})
}
