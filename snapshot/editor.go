package snapshot

import (
	"errors"
	"fmt"
	"slices"

	"github.com/berth/berth/placement"
)

// ErrLimit indicates that a table has reached its limit, which is one of this package's constants.
// The operation changed nothing.
var ErrLimit = errors.New("state limit reached")

// Editor accumulates changes and publishes them as a new [View]. Views that it has published never
// change. An Editor is not safe for concurrent use.
type Editor struct {
	v View // the working state, including unpublished changes

	rosterCloned bool // the roster is not shared with a published view

	// The result of the last Seek, for Put.
	last struct {
		id     placement.Identity
		known  bool // the identity's kind exists
		key    key
		hash   uint64
		old    recordValue
		exists bool
		page   *page // the bucket's page
		at     int   // the record's offset in the page
	}
	prefetched prefetchQueue
	slotCache  [slotCacheSize]uint32 // recently used slots, by hash of the incarnation

	// Bookkeeping for the barrier and for Collect. NewEditor derives it from the view.
	endedMembers []endedMember    // members that ended above the barrier, by ascending index
	tombstones   []tombstoneGroup // removals above the barrier, by ascending index
	collectable  []uint64         // hashes of uncollected tombstones at or below the barrier
	garbage      int              // number of uncollected records in hidden slots
	gcCursor     int              // the next bucket that Collect scans
	free         []uint32         // unused slots

	// Secondary indexes. NewEditor derives them from the view, and they are never published.
	resultsByID    resultIndex                            // retained results, by request
	blockDeadlines tree[string, struct{}]                 // blocks that expire, by deadlineKey
	movesTo        map[placement.MemberID]map[string]bool // keys of the moves to each member
	crashDeadlines tree[string, struct{}]                 // crash records, by deadlineKey
}

type endedMember struct {
	at   uint64
	slot uint32
}

type tombstoneGroup struct {
	at     uint64
	digest uint64
	hashes []uint64
}

// NewEditor returns an editor that starts from v. It makes one pass over the whole view.
func NewEditor(v *View) *Editor {
	e := &Editor{v: *v, movesTo: map[placement.MemberID]map[string]bool{}}
	e.v.gen++
	// Clip the slices, so that two editors of the same view do not append to the same array.
	e.v.kindNames = slices.Clip(e.v.kindNames)
	e.v.timeline.marks = slices.Clip(e.v.timeline.marks)
	e.v.results.full = slices.Clip(e.v.results.full)
	e.v.results.tail = append(make([]Result, 0, resultChunk), e.v.results.tail...)
	e.resultsByID.rebuild(&e.v.results)
	e.rebuildSlotLists()
	e.rebuildTombstones()
	e.rebuildBlockDeadlines()
	e.rebuildMoveIndex()
	e.rebuildCrashDeadlines()
	return e
}

// View returns the working state, for reading between changes. Unlike a published view, it changes
// with the editor.
func (e *Editor) View() *View { return &e.v }

// Publish returns the current state as an immutable view.
func (e *Editor) Publish() *View {
	e.v.oldestRemoval = e.oldestRemoval()
	v := e.v
	e.v.gen++
	e.rosterCloned = false
	return &v
}

// Seek returns the visible entry of an identity, and saves its position for a following
// [Editor.Put]. The strings in id are only used until then.
func (e *Editor) Seek(id placement.Identity) (entry placement.Entry) {
	s := &e.last
	s.id, s.exists, s.page, s.at = id, false, nil, 0
	if s.known = e.prefetched.take(id, &s.key, &s.hash); !s.known {
		var kind KindNumber
		if kind, s.known = e.v.kinds.get(id.Kind); !s.known {
			return entry
		}
		s.hash = s.key.set(kind, id.Key, e.v.table.seed)
	}
	s.page, s.at = e.v.table.get(s.hash, &s.key)
	if s.at == 0 {
		return entry
	}
	s.old, s.exists = s.page.value(s.at), true
	e.v.resolve(s.old, &entry)
	return entry
}

// Cut returns the Pending entry and the owner of the identity of the last [Editor.Seek], if that
// owner ended in the log entry being applied and the record has not been replaced since. Otherwise
// owner is nil. The caller must not modify owner.
func (e *Editor) Cut() (entry placement.Entry, owner *placement.Member) {
	s := &e.last
	if !s.exists || s.old.phase() != placement.Pending {
		return entry, nil
	}
	owner = e.v.slots.at(s.old.slot()).member
	if owner.Ended == 0 || owner.Ended != e.v.Index {
		return entry, nil
	}
	entry.Phase, entry.Attempt, entry.Reason = s.old.phase(), s.old.attempt(), s.old.reason()
	entry.Owner, entry.Epoch = owner.Incarnation, placement.Epoch(s.old.number)
	return entry, owner
}

// Put replaces the entry of the identity of the last [Editor.Seek]. Tombstones must be put in order
// of their removal index.
//
// Put panics if the kind is unknown, if the owner of a Pending or Settled entry is not an
// incarnation in this view, or if it would overwrite a tombstone above the barrier. Each of these
// is a bug in the state machine.
func (e *Editor) Put(entry placement.Entry) {
	s := &e.last
	if !s.known {
		panic(fmt.Sprintf("snapshot: put %v: unknown kind", s.id))
	}
	if entry.Phase == placement.Absent {
		if s.exists {
			e.unaccount(s.hash, s.key.kind, s.old)
			e.v.table.remove(e.v.gen, e.v.table.bucket(s.hash), func(r record) bool { return r.has(&s.key) })
		}
		s.exists, s.page, s.at = false, nil, 0
		return
	}
	var next recordValue
	if s.exists && e.keepsOwner(entry) {
		next = valueOf(entry, s.old.slot())
		e.reaccount(s.hash, s.old, next)
	} else {
		if s.exists {
			e.unaccount(s.hash, s.key.kind, s.old)
		}
		next = e.toValue(entry)
		e.account(s.hash, s.key.kind, next)
	}
	s.page, s.at = e.v.table.put(e.v.gen, s.hash, &s.key, next, s.page, s.at)
	s.old, s.exists = next, true
}

// toValue converts an entry to the form that the index stores.
func (e *Editor) toValue(entry placement.Entry) recordValue {
	if entry.Phase == placement.Tombstone {
		return valueOf(entry, 0)
	}
	slot, ok := e.cachedSlot(entry.Owner)
	if !ok {
		panic(fmt.Sprintf("snapshot: put %v: unknown owner %#x", e.last.id, entry.Owner))
	}
	return valueOf(entry, slot)
}

// account adds a record to the counts and digests of its slot and of the view.
func (e *Editor) account(hash uint64, kind KindNumber, s recordValue) {
	d := e.v.recordDigest(hash, s)
	e.v.recordsDigest += d
	if s.phase() == placement.Tombstone {
		e.addTombstone(s.number, hash, d, kind)
		return
	}
	slot := e.v.slots.edit(e.v.gen, s.slot())
	slot.digest += d
	slot.count(e.v.gen, kind, 1)
	if s.phase() == placement.Pending {
		slot.pending++
	} else {
		slot.settled++
	}
}

// keepsOwner reports whether entry has the same owner as the record that it replaces.
func (e *Editor) keepsOwner(entry placement.Entry) bool {
	if e.last.old.phase() == placement.Tombstone || entry.Phase == placement.Tombstone {
		return false
	}
	slot := e.v.slots.at(e.last.old.slot())
	return !slot.hidden && slot.member.Incarnation == entry.Owner
}

// reaccount is a faster unaccount followed by account, for a record that keeps its owner.
func (e *Editor) reaccount(hash uint64, old, next recordValue) {
	slot := e.v.slots.edit(e.v.gen, next.slot())
	was, is := e.v.recordDigest(hash, old), e.v.recordDigest(hash, next)
	slot.digest += is - was
	e.v.recordsDigest += is - was
	switch {
	case old.phase() == next.phase():
	case next.phase() == placement.Pending:
		slot.pending++
		slot.settled--
	default:
		slot.pending--
		slot.settled++
	}
}

// unaccount subtracts a record that is about to be replaced or removed from the counts and digests.
func (e *Editor) unaccount(hash uint64, kind KindNumber, s recordValue) {
	if s.phase() == placement.Tombstone {
		if s.number > e.v.Barrier {
			panic(fmt.Sprintf("snapshot: tombstone of %v is overwritten at barrier %d, before its removal at index %d is complete",
				e.last.id, e.v.Barrier, s.number))
		}
		return
	}
	slot := e.v.slots.edit(e.v.gen, s.slot())
	if s.phase() == placement.Pending {
		slot.pending--
	} else {
		slot.settled--
	}
	if slot.hidden {
		e.garbage--
		e.freeIfUnused(s.slot())
		return
	}
	d := e.v.recordDigest(hash, s)
	slot.digest -= d
	slot.count(e.v.gen, kind, -1)
	e.v.recordsDigest -= d
}

// SetPosition sets the index and term of the log entry that is being applied.
func (e *Editor) SetPosition(index, term uint64) {
	e.v.Index, e.v.Term = index, term
	e.prefetched.reset()
}

// AdvanceTime advances the replicated clock to ms. The clock never moves backward.
func (e *Editor) AdvanceTime(ms uint64) {
	e.v.Time = max(e.v.Time, ms)
	e.v.timeline.add(e.v.Index, e.v.Time)
}

// SetCluster replaces the cluster metadata. It panics if the seed changes while the index holds
// records.
func (e *Editor) SetCluster(c Cluster) {
	if c.Seed != e.v.table.seed && e.v.table.records != 0 {
		panic("snapshot: cannot change the seed of a view that holds placements")
	}
	e.v.Cluster, e.v.table.seed = c, c.Seed
}

// AddKind registers a kind if it is new. It returns [ErrLimit] if there are already [KindsMax]
// kinds.
func (e *Editor) AddKind(name string) error {
	if e.v.HasKind(name) {
		return nil
	}
	if len(e.v.kindNames) >= KindsMax {
		return fmt.Errorf("add kind: %w: at most %d kinds", ErrLimit, KindsMax)
	}
	e.v.kinds = e.v.kinds.with(name, KindNumber(len(e.v.kindNames)))
	e.v.kindNames = append(e.v.kindNames, name)
	return nil
}

// SetKind sets the settings of a kind, and registers the kind if it is new. It returns [ErrLimit]
// if there are too many kinds. It panics if the settings are invalid or the strategy is unknown,
// because every replica must be able to make the same decisions from them.
func (e *Editor) SetKind(name string, s placement.KindSettings) error {
	s.Normalize()
	if err := s.Validate(); err != nil || placement.StrategyNamed(s.Strategy) == nil {
		panic(fmt.Sprintf("snapshot: kind %s: invalid settings %+v", name, s))
	}
	if err := e.AddKind(name); err != nil {
		return err
	}
	if s == e.v.DefaultKindSettings() {
		e.v.settings = e.v.settings.without(name)
	} else {
		e.v.settings = e.v.settings.with(name, s)
	}
	return nil
}

// SetDefaultStrategy sets [Cluster.DefaultStrategy], which must be a known strategy.
func (e *Editor) SetDefaultStrategy(strategy string) {
	e.v.Cluster.DefaultStrategy = strategy
	for _, name := range e.v.kindNames {
		if s, ok := e.v.settings.get(name); ok && s == e.v.DefaultKindSettings() {
			e.v.settings = e.v.settings.without(name)
		}
	}
}

// PutServer registers a server or updates its registration. It returns [ErrLimit] if there are
// already [ServersMax] other names.
func (e *Editor) PutServer(s Server) error {
	if _, ok := e.v.servers.get(s.Name); !ok && e.v.servers.len() >= ServersMax {
		return fmt.Errorf("add server: %w: at most %d server names", ErrLimit, ServersMax)
	}
	e.v.servers = e.v.servers.with(s.Name, s)
	return nil
}

// DropServers deletes all server registrations, including those of removed servers, so that their
// names can be reused.
func (e *Editor) DropServers() { e.v.servers = nil }

// Recall returns the retained result of a request, or nil if there is none.
func (e *Editor) Recall(id RequestID) *Result { return e.RecallIn(0, id) }

// RecallIn is like [Editor.Recall] for a request in the given [Result.Scope]. Recall uses scope
// zero.
func (e *Editor) RecallIn(scope uint64, id RequestID) *Result {
	return e.resultsByID.find(&e.v.results, resultKey{scope, id})
}

// ExpectRequest prefetches the memory that [Editor.RecallIn] and [Editor.Remember] will need for a
// request. It is optional and does not affect results.
func (e *Editor) ExpectRequest(scope uint64, id RequestID) {
	e.resultsByID.prefetch(resultKey{scope, id})
}

// Remember retains the result of a request, and discards the oldest results if there are more than
// [ResultsMax]. A later result for the same request supersedes an earlier one.
func (e *Editor) Remember(r Result) {
	e.addResult(&r)
	for e.v.results.count > ResultsMax {
		e.v.results.dropOldest()
	}
}

// addResult retains a copy of r and discards nothing.
func (e *Editor) addResult(r *Result) {
	e.v.results.add(r)
	e.resultsByID.addLast(&e.v.results)
}
