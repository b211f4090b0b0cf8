package replay

import (
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// model is a deliberately simple reference implementation of the state, built on plain maps.
type model struct {
	current    map[placement.Identity]Version
	owned      map[placement.Incarnation]map[placement.Identity]bool
	tombstones map[placement.Identity]uint64 // incomplete removals and their log indexes
	blocks     map[snapshot.Subject]snapshot.Block
	pinned     map[placement.Identity]bool // by the command that made the latest placement
	lastEnded  Version                     // the last placement that a command on its identity ended
}

func newModel() *model {
	return &model{
		current:    map[placement.Identity]Version{},
		owned:      map[placement.Incarnation]map[placement.Identity]bool{},
		tombstones: map[placement.Identity]uint64{},
		pinned:     map[placement.Identity]bool{},
		blocks:     map[snapshot.Subject]snapshot.Block{},
	}
}

// load initializes the model from the state that precedes the log.
func (m *model) load(v *snapshot.View, t *Timeline) {
	for p := range v.Placements() {
		x := Version{Phase: p.Entry.Phase, Epoch: uint64(p.Entry.Epoch), Incarnation: uint64(p.Entry.Owner)}
		if p.Owner != nil {
			x.Member = string(p.Owner.ID)
		}
		m.set(t, p.Identity, x)
		m.pinned[p.Identity] = p.Entry.Reason == placement.ReasonPinned
		if p.Entry.Phase == placement.Tombstone {
			m.tombstones[p.Identity] = p.Entry.Removed
		}
	}
	for b := range v.Blocks() {
		m.blocks[b.Subject] = b
	}
}

// set records a new version of an identity, and updates the index by owner.
func (m *model) set(t *Timeline, id placement.Identity, v Version) {
	if before := m.current[id]; before.Incarnation != 0 {
		delete(m.owned[placement.Incarnation(before.Incarnation)], id)
	}
	m.current[id] = v
	if v.Phase == placement.Pending || v.Phase == placement.Settled {
		inc := placement.Incarnation(v.Incarnation)
		if m.owned[inc] == nil {
			m.owned[inc] = map[placement.Identity]bool{}
		}
		m.owned[inc][id] = true
	}
	name := id.String()
	t.Identities[name] = append(t.Identities[name], v)
}

func (m *model) apply(t *Timeline, index uint64, c *fsm.Change, barrier uint64) {
	switch c.Type {
	case fsm.PlacementChanged:
		m.applyPlacement(t, index, c)
	case fsm.MemberJoined:
		t.Events = append(t.Events, Event{
			Index: index, Position: c.Position, Type: MemberJoined,
			Member: string(c.Member.ID), Incarnation: uint64(c.Member.Incarnation),
		})
	case fsm.MemberChanged:
		m.memberChanged(t, index, c)
	case fsm.MemberEnded:
		m.memberEnded(t, index, c)
	case fsm.RemovalsCompleted:
		m.completeRemovals(t, index, barrier)
	case fsm.KindChanged:
		t.Events = append(t.Events, Event{Index: index, Position: c.Position, Type: KindChanged, Kind: c.Identity.Kind})
	case fsm.SessionOpened:
		t.Events = append(t.Events, Event{Index: index, Position: c.Position, Type: SessionOpened, Session: uint64(c.Session)})
	case fsm.SessionEnded:
		t.Events = append(t.Events, Event{Index: index, Position: c.Position, Type: SessionEnded, Session: uint64(c.Session)})
	case fsm.LockQueued, fsm.LockGranted, fsm.LockReleased, fsm.LockLost:
		m.applyLock(t, index, c)
	case fsm.BlockAdded, fsm.BlockRemoved:
		m.applyBlock(t, index, c)
	}
}

// applyBlock updates the block list. A block caused by a failure or a release, not by an operator,
// marks a crash loop: it throttles retries of the placement that the same command ended.
func (m *model) applyBlock(t *Timeline, index uint64, c *fsm.Change) {
	b := c.Block.Block
	e := Event{Index: index, Position: c.Position, Type: BlockAdded, Member: string(b.Member)}
	if b.Member == "" {
		e.Identity = b.Identity.String()
	}
	m.blocks[b.Subject] = b
	if c.Type == fsm.BlockRemoved {
		e.Type = BlockRemoved
		delete(m.blocks, b.Subject)
	}
	t.Events = append(t.Events, e)
	if e.Type == BlockAdded && (c.Cause == fsm.CauseFail || c.Cause == fsm.CauseRelease) {
		e.Type, e.Member, e.Incarnation, e.Epoch = RetryThrottled, m.lastEnded.Member, m.lastEnded.Incarnation, m.lastEnded.Epoch
		t.Events = append(t.Events, e)
	}
}

func (m *model) applyPlacement(t *Timeline, index uint64, c *fsm.Change) {
	before := m.current[c.Identity]
	after := Version{From: index, Phase: c.Entry.Phase, Epoch: uint64(c.Entry.Epoch), Incarnation: uint64(c.Entry.Owner)}
	event := Event{Index: index, Position: c.Position, Identity: c.Identity.String()}
	emit := func(what string, v *Version) {
		event.Type, event.Member, event.Incarnation, event.Epoch = what, v.Member, v.Incarnation, v.Epoch
		t.Events = append(t.Events, event)
	}
	owns := func(p placement.Phase) bool { return p == placement.Pending || p == placement.Settled }
	if owns(before.Phase) && before.Epoch != after.Epoch {
		m.lastEnded = before
		switch {
		case c.Cause == fsm.CauseFail:
			emit(Failed, &before)
		case before.Phase == placement.Settled:
			emit(Unsettled, &before)
		default:
			emit(Removed, &before)
		}
	}
	switch {
	case owns(after.Phase):
		after.Member = string(c.Member.ID)
		switch {
		case before.Epoch != after.Epoch || !owns(before.Phase):
			emit(Placed, &after)
		case before.Phase != after.Phase:
			emit(Settled, &after)
		case c.Entry.Draining && !c.Before.Draining:
			emit(Stopping, &after)
		}
	case after.Phase == placement.Tombstone:
		after.Epoch, after.Member, after.Incarnation = before.Epoch, before.Member, before.Incarnation
		m.tombstones[c.Identity] = c.Entry.Removed
	}
	if owns(after.Phase) {
		delete(m.tombstones, c.Identity)
	}
	m.set(t, c.Identity, after)
}

// memberChanged emits the event for a member that became draining, blocked, superseded or live
// again, or whose cordon changed.
func (m *model) memberChanged(t *Timeline, index uint64, c *fsm.Change) {
	what := map[placement.MemberState]string{
		placement.MemberDraining: MemberDraining, placement.MemberLive: MemberLive, placement.MemberSuperseded: MemberSuperseded,
		placement.MemberBlocked: MemberBlocked, placement.MemberBarred: MemberBlocked,
	}[c.Member.State]
	if c.Cause == fsm.CauseCordon {
		what = MemberUncordoned
		if c.Member.Cordoned {
			what = MemberCordoned
		}
	}
	t.Events = append(t.Events, Event{
		Index: index, Position: c.Position, Type: what,
		Member: string(c.Member.ID), Incarnation: uint64(c.Member.Incarnation),
	})
}

// memberEnded ends a member's placements. Settled ones become tombstones, and pending ones become
// absent.
func (m *model) memberEnded(t *Timeline, index uint64, c *fsm.Change) {
	inc := c.Member.Incarnation
	ended := Event{Index: index, Position: c.Position, Type: MemberExpired, Member: string(c.Member.ID), Incarnation: uint64(inc)}
	if c.Cause == fsm.CauseLeave {
		ended.Type = MemberLeft
	}
	t.Events = append(t.Events, ended)
	var ids []placement.Identity
	for id := range m.owned[inc] { // any order
		ids = append(ids, id)
	}
	slices.SortFunc(ids, placement.Identity.Compare)
	for _, id := range ids {
		v := m.current[id]
		gone := Event{
			Index: index, Position: c.Position, Type: Removed,
			Identity: id.String(), Member: v.Member, Incarnation: v.Incarnation, Epoch: v.Epoch,
		}
		v.From = index
		if v.Phase == placement.Settled {
			v.Phase = placement.Tombstone
			m.tombstones[id] = index
			gone.Type = Unsettled
		} else {
			v = Version{From: index}
		}
		t.Events = append(t.Events, gone)
		m.set(t, id, v)
	}
	delete(m.owned, inc)
}

// completeRemovals completes the removals at or below the barrier.
func (m *model) completeRemovals(t *Timeline, index, barrier uint64) {
	var ids []placement.Identity
	for id, removed := range m.tombstones { // any order
		if removed <= barrier {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, placement.Identity.Compare)
	for _, id := range ids {
		v := m.current[id]
		t.Events = append(t.Events, Event{
			Index: index, Type: Removed,
			Identity: id.String(), Member: v.Member, Incarnation: v.Incarnation, Epoch: v.Epoch,
		})
		delete(m.tombstones, id)
		m.set(t, id, Version{From: index})
	}
}

func (m *model) applyLock(t *Timeline, index uint64, c *fsm.Change) {
	claim := &c.Lock.Claim
	x := t.Claims[uint64(claim.Token)]
	if x == nil {
		x = &Claim{Lock: c.Lock.Name, Token: uint64(claim.Token), Session: uint64(claim.Session), Mode: claim.Mode}
		t.Claims[x.Token] = x
	}
	e := Event{Index: index, Position: c.Position, Lock: x.Lock, Epoch: x.Token, Session: x.Session}
	switch c.Type {
	case fsm.LockQueued:
		x.Queued, e.Type = index, LockQueued
	case fsm.LockGranted:
		x.Held, e.Type = index, LockGranted
	case fsm.LockReleased:
		x.Ended, e.Type = index, LockReleased
	case fsm.LockLost:
		x.Lost, e.Type = index, LockLost
		if claim.Lost == placement.LockKept || claim.Delay == 0 { // no lock-delay keeps the claim in place
			x.Ended = index
		}
	}
	t.Events = append(t.Events, e)
}
