package offer

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

const (
	// Timeout is how long an offer waits for its confirmation before it is committed as pending.
	Timeout = 100 * time.Millisecond
	// expectedTimeout is how much longer an offer waits for a report that has arrived. A member that does
	// not read its stream can hold up its reports indefinitely.
	expectedTimeout = time.Second
	// offersMax is the maximum number of offers. Further placements take two commits.
	offersMax = 1 << 14
)

// Tenure is what a [Tracker] needs from a [raftgroup.Tenure].
type Tenure interface {
	Context() context.Context
	ProposeAll(ctx context.Context, commands [][]byte) ([]raftgroup.Outcome, error)
	UnusedEpochs() (v *snapshot.View, first, end placement.Epoch)
}

// Order identifies an offer, and the activation that its owner was ordered to start.
type Order struct {
	Identity placement.Identity
	Owner    placement.Incarnation
	Epoch    placement.Epoch
}

// Orders sends orders to members.
type Orders interface {
	// Send orders activations. It returns those that must not start before they are committed.
	Send(orders []Order) (unsent []Order)
	// Withdraw discards the order of an offer that has not become a placement. If stop is set, it also
	// orders the owner to stop.
	Withdraw(order Order, stop bool)
}

// Tracker holds the offers of one tenure, and counts the other commands in progress. It is safe for
// concurrent use.
type Tracker struct {
	// Filled, if it is set before the first use, yields each kind and member that one of the kind's
	// keys fills with requests. It must not call the tracker.
	Filled iter.Seq2[string, placement.MemberID]

	tenure        Tenure
	orders        Orders
	displaced     func(placement.Identity) bool
	placementsMax func() int

	mu         sync.Mutex
	offers     map[placement.Identity]*offer // until the outcome of the commit is known
	commands   map[placement.Identity]int    // the other commands for each identity that are waiting or in flight
	unresolved []unresolvedCommand
	nextEpoch  placement.Epoch // no offer has had this epoch or a higher one
	view       *snapshot.View  // of offerer
	offerer    *fsm.Offerer
	counted    []*offer // the offers that offerer has counted
}

// offer is a Place whose activation has been ordered. The tracker's mutex guards what changes.
type offer struct {
	item
	id    placement.Identity
	terms fsm.Offer
	// committed is nil while the offer is open. The goroutine that sets it commits the offer, and
	// closes it afterwards.
	committed chan struct{}
	expected  bool   // a report on it is about to be passed to Report
	waiters   []item // other Place commands for the identity
}

func (o *offer) order() Order { return Order{o.id, o.terms.Owner, o.terms.Epoch} }

// command returns the command that commits the offer.
func (o *offer) command() fsm.Command {
	c := o.call.commands[o.index]
	c.Offer = o.terms
	return c
}

// unresolvedCommand is a command that still counts as in flight, although its proposal has returned.
type unresolvedCommand struct {
	id      placement.Identity
	unknown *raftgroup.UnknownError
}

// NewTracker returns the tracker of a tenure. placementsMax returns the limit that the server checks against its
// view. The view lacks offers, so the tracker makes none that could exceed that limit.
// displaced returns the [fsm.Command.Displaced] of an identity, and must not call the tracker.
func NewTracker(t Tenure, orders Orders, displaced func(placement.Identity) bool, placementsMax func() int) *Tracker {
	return &Tracker{
		tenure: t, orders: orders, displaced: displaced, placementsMax: placementsMax,
		offers: map[placement.Identity]*offer{}, commands: map[placement.Identity]int{},
	}
}

// Has reports whether order belongs to an offer that is open or being committed. If it does not, a
// view that is loaded afterwards includes the offer's commit, if there is one.
func (tr *Tracker) Has(order Order) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.findLocked(order) != nil
}

func (tr *Tracker) findLocked(order Order) *offer {
	if o := tr.offers[order.Identity]; o != nil && o.terms.Epoch == order.Epoch && o.terms.Owner == order.Owner {
		return o
	}
	return nil
}

// register makes an offer for each command of c that may have one, and returns their orders. It
// counts the other commands, and returns those that need not wait for an offer.
func (tr *Tracker) register(c *call, mayOffer bool) (orders []Order, ready []int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.resolveLocked()
	// Invariant: the view is loaded under the lock, so it includes every command that no longer counts.
	v, first, end := tr.tenure.UnusedEpochs()
	tr.nextEpoch = max(tr.nextEpoch, first) // O2
	if v != tr.view {
		tr.view, tr.offerer = v, tr.newOffererLocked(v)
	}
	mayOffer = mayOffer && v.RecordCount()+offersMax <= tr.placementsMax()
	var block []offer
	for i := range c.commands {
		it, id := item{c, i}, c.commands[i].Body.(*fsm.Place).Identity
		if o := tr.offers[id]; o != nil { // O1
			tr.commands[id]++
			o.waiters = append(o.waiters, it)
			it.wait()
			continue
		}
		var terms fsm.Offer
		ok := mayOffer && tr.commands[id] == 0 && tr.nextEpoch < end && len(tr.offers) < offersMax // O1, O2
		if ok {
			command := c.commands[i]
			tr.markDisplaced(&command)
			terms, ok = tr.offerer.Offer(&command, tr.nextEpoch)
		}
		if !ok {
			tr.commands[id]++
			ready = append(ready, i)
			continue
		}
		if block == nil {
			block, orders = make([]offer, 0, len(c.commands)-i), make([]Order, 0, len(c.commands)-i)
		}
		block = append(block, offer{item: it, id: id, terms: terms})
		o := &block[len(block)-1]
		tr.offers[id], orders = o, append(orders, o.order())
		if tr.offerer.Count(id.Kind, terms.Owner) {
			tr.counted = append(tr.counted, o)
		}
		tr.nextEpoch++
		it.wait()
	}
	return orders, ready
}

// finishCommandLocked stops counting a command, as soon as it can no longer be applied (O1, O4). err
// is the error of its outcome.
func (tr *Tracker) finishCommandLocked(id placement.Identity, err error) {
	if unknown := asUnknown(err); unknown != nil {
		tr.unresolved = append(tr.unresolved, unresolvedCommand{id, unknown})
	} else if n := tr.commands[id]; n > 1 {
		tr.commands[id] = n - 1
	} else {
		delete(tr.commands, id)
	}
}

// resolveLocked stops counting the commands that were applied or rejected after their callers had left.
func (tr *Tracker) resolveLocked() {
	tr.unresolved = slices.DeleteFunc(tr.unresolved, func(p unresolvedCommand) bool {
		resolved := p.unknown.Resolved != nil && p.unknown.Resolved()
		if resolved {
			tr.finishCommandLocked(p.id, nil)
		}
		return resolved
	})
}

func asUnknown(err error) *raftgroup.UnknownError {
	unknown, _ := errors.AsType[*raftgroup.UnknownError](err)
	return unknown
}
