package replay

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/fsm/commandpb"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Version is the state of an identity, starting at log index From.
type Version struct {
	From  uint64
	Phase placement.Phase
	// Epoch, Member and Incarnation describe a pending or settled placement. For a tombstone, they
	// describe the removed placement.
	Epoch       uint64
	Member      string
	Incarnation uint64
}

// Claim is the history of one claim on a lock. Queued, Held and Ended are the log indexes at which
// it was queued, granted and removed, or zero if that has not happened.
type Claim struct {
	Lock                string
	Token               uint64
	Session             uint64
	Mode                placement.LockMode
	Queued, Held, Ended uint64
	// Lost is the index at which the session lost the claim. The claim may keep the lock occupied
	// for its lock-delay after that.
	Lost uint64
}

// Carried is a position in the log at which a request was applied.
type Carried struct {
	Index    uint64
	Position int
	// Placed is the identity that a Place assigned an owner to. It is empty for other commands.
	Placed string
	// Unconfirmed reports that neither that owner nor a later candidate confirmed the placement: it
	// failed, or is still pending.
	Unconfirmed bool
	// Asked is the epoch of the placement that a Remove or Move began to stop, or ended. It is zero
	// for other commands.
	Asked uint64
}

// Event is a change as a watch reports it. The order of events within one index is not significant.
type Event struct {
	Index       uint64 // of the log entry
	Position    int    // orders the events of one entry
	Type        string // the API's event type in lower case
	Identity    string // kind/key
	Lock        string
	Member      string
	Incarnation uint64
	Epoch       uint64 // for a lock, the token
	Session     uint64 // for a lock
	Kind        string // for KindChanged
}

// The event types. They are the API's names in lower case.
const (
	Placed           = "placed"
	Settled          = "settled"
	Failed           = "failed"
	Stopping         = "stopping"
	Unsettled        = "unsettled" // the placement has ended, but some servers may still show it
	Removed          = "removed"   // no server shows the placement
	MemberJoined     = "member_joined"
	MemberLeft       = "member_left"
	MemberExpired    = "member_expired"
	MemberDraining   = "member_draining"
	MemberLive       = "member_live" // no longer draining, or the current incarnation again
	MemberBlocked    = "member_blocked"
	MemberSuperseded = "member_superseded"
	MemberCordoned   = "member_cordoned"
	MemberUncordoned = "member_uncordoned"
	BlockAdded       = "block_added"
	BlockRemoved     = "block_removed"
	RetryThrottled   = "retry_throttled" // the identity is in a crash loop
	KindChanged      = "kind_changed"
	LeaderChanged    = "leader_changed"
	SessionOpened    = "session_opened"
	SessionEnded     = "session_ended"
	LockQueued       = "lock_queued"
	LockGranted      = "lock_granted"
	LockReleased     = "lock_released"
	LockLost         = "lock_lost"
)

// Position is the index and term of a log entry.
type Position struct{ Index, Term uint64 }

// Timeline is the result of replaying a log.
type Timeline struct {
	// First and Last are the first and last log index that the timeline covers.
	First, Last uint64
	// Identities holds each identity's versions in ascending order. If two versions have the same
	// index, the later one applies.
	Identities map[string][]Version
	// Claims holds all lock claims, keyed by token.
	Claims map[uint64]*Claim
	// Requests holds the positions at which each request changed the state, keyed by ULID.
	Requests map[string][]Carried
	// Unasked lists placements that were made without a request ID for an identity whose previous
	// placement had settled. Placements that complete a Move are excluded.
	Unasked []Carried
	// Evictions holds the commands that remove, block or move each identity, in log order.
	Evictions map[string][]Eviction
	// Digests holds the state digest after each entry that has a command.
	Digests map[uint64]string
	// Terms holds the first and last position of each term, in log order.
	Terms []Position
	// Events holds all events in log order.
	Events []Event
}

// At returns the state of an identity at a log index.
func (t *Timeline) At(identity string, index uint64) Version {
	list := t.Identities[identity]
	i, _ := slices.BinarySearchFunc(list, index+1, func(v Version, index uint64) int { return cmp.Compare(v.From, index) })
	if i == 0 {
		return Version{}
	}
	return list[i-1]
}

// Settled returns the log index at which the placement made by a request settled, or zero if it
// never did.
func (t *Timeline) Settled(made Carried) uint64 {
	epoch := t.At(made.Placed, made.Index).Epoch
	for _, v := range t.Identities[made.Placed] {
		if v.Phase == placement.Settled && v.Epoch == epoch && v.From >= made.Index {
			return v.From
		}
	}
	return 0
}

// DigestAt returns the digest after the command at a log index. ok is false if the log has no
// command there.
func (t *Timeline) DigestAt(index uint64) (digest string, ok bool) {
	digest, ok = t.Digests[index]
	return digest, ok
}

// Digest formats a digest as it appears in a history.
func Digest(d snapshot.Digest) string { return fmt.Sprintf("%016x", uint64(d)) }

// Replay applies the entries up to index committed to the state base, or to the empty state if base
// is nil. There must be no gap between base and the first entry. An error wraps [ErrBadLog] or
// [ErrDiffer], or comes from the state machine.
func Replay(entries []Entry, base *snapshot.View, committed uint64) (*Timeline, error) {
	if base == nil {
		base = snapshot.Empty()
	}
	r := &replayer{
		pending: map[placement.Identity]string{},
		Timeline: &Timeline{
			First:      base.Index + 1,
			Identities: map[string][]Version{},
			Claims:     map[uint64]*Claim{},
			Requests:   map[string][]Carried{},
			Digests:    map[uint64]string{},
			Evictions:  map[string][]Eviction{},
		},
		machine: fsm.New(base), model: newModel(),
	}
	r.machine.Observed = true
	r.model.load(base, r.Timeline)
	if len(entries) > 0 && entries[0].Index > base.Index+1 {
		return nil, fmt.Errorf("%w: the log starts at index %d, but the base state has index %d", ErrBadLog, entries[0].Index, base.Index)
	}
	for i := range entries {
		e := &entries[i]
		if e.Index <= base.Index {
			continue
		}
		if e.Index > committed {
			break
		}
		r.Last = e.Index
		at := Position{e.Index, e.Term}
		if n := len(r.Terms); n > 0 && r.Terms[n-1].Term == e.Term {
			r.Terms[n-1] = at
		} else {
			r.Terms = append(r.Terms, at, at)
		}
		if e.Command == nil {
			continue
		}
		if err := r.apply(e); err != nil {
			return nil, err
		}
	}
	return r.Timeline, r.compareAll()
}

// State applies the entries to the state base, or to the empty state if base is nil, and returns
// the result. Errors come from the state machine.
func State(entries []Entry, base *snapshot.View) (*snapshot.View, error) {
	if base == nil {
		base = snapshot.Empty()
	}
	m := fsm.New(base)
	for _, e := range entries {
		if e.Command == nil || e.Index <= base.Index {
			continue
		}
		if _, err := m.Apply(e.Index, e.Term, e.Command); err != nil {
			return nil, err
		}
	}
	return m.Publish(), nil
}

// replayer builds a Timeline.
type replayer struct {
	*Timeline
	machine *fsm.Machine
	model   *model
	view    *snapshot.View
	pending map[placement.Identity]string // the last request that placed each identity, until it settles
}

func (r *replayer) apply(e *Entry) error {
	before := r.view
	out, err := r.machine.Apply(e.Index, e.Term, e.Command)
	if err != nil {
		return err
	}
	r.view = r.machine.Publish()
	r.Digests[e.Index] = Digest(r.view.Digest())
	if out.Started {
		r.Events = append(r.Events, Event{Index: e.Index, Type: LeaderChanged})
	}
	var entry commandpb.Entry
	if err := proto.Unmarshal(e.Command, &entry); err != nil {
		return fmt.Errorf("%w: index %d: %w", ErrBadLog, e.Index, err)
	}
	r.recordEvictions(e, entry.Commands, out)
	touched := map[placement.Identity]bool{}
	for i := range out.Changes {
		c := &out.Changes[i]
		r.recordRequest(e.Index, c)
		r.trackConfirmation(c)
		r.recordUnrequested(e.Index, c, before)
		if c.Type == fsm.PlacementChanged {
			touched[c.Identity] = true
			if err := r.model.checkPin(entry.Commands[c.Position], c); err != nil {
				return fmt.Errorf("index %d: %w", e.Index, err)
			}
		}
		r.model.apply(r.Timeline, e.Index, c, r.view.Barrier)
	}
	for id := range touched { // any order
		if err := r.compare(id); err != nil {
			return err
		}
	}
	return r.compareBlocks()
}

// compareBlocks compares the model's block list with the state machine's.
func (r *replayer) compareBlocks() error {
	for b := range r.view.Blocks() {
		if got, ok := r.model.blocks[b.Subject]; !ok || got != b {
			return fmt.Errorf("%w at index %d: the block list has %+v in the model, and %+v in the state machine",
				ErrDiffer, r.view.Index, got, b)
		}
	}
	if got, want := len(r.model.blocks), r.view.BlockCount(); got != want {
		return fmt.Errorf("%w at index %d: the block list has %d entries in the model, and %d in the state machine",
			ErrDiffer, r.view.Index, got, want)
	}
	return nil
}

func (r *replayer) recordRequest(index uint64, c *fsm.Change) {
	if c.Request == (snapshot.RequestID{}) {
		return
	}
	name, at := ulid.ULID(c.Request).String(), Carried{Index: index, Position: c.Position}
	list := r.Requests[name]
	i := slices.IndexFunc(list, func(x Carried) bool { return x.Index == index && x.Position == c.Position })
	if i < 0 {
		list, i = append(list, at), len(list)
		r.Requests[name] = list
	}
	switch {
	case c.Type != fsm.PlacementChanged:
	case c.Cause == fsm.CausePlace:
		list[i].Placed, list[i].Unconfirmed = c.Identity.String(), true
	case c.Cause == fsm.CauseEvict || c.Cause == fsm.CauseMove:
		list[i].Asked = uint64(c.Before.Epoch)
	}
}

// trackConfirmation clears a request's Unconfirmed flag once its placement settles.
func (r *replayer) trackConfirmation(c *fsm.Change) {
	if c.Type != fsm.PlacementChanged {
		return
	}
	if c.Cause == fsm.CausePlace {
		r.pending[c.Identity] = ulid.ULID(c.Request).String()
	}
	if c.Entry.Phase == placement.Settled {
		if list := r.Requests[r.pending[c.Identity]]; len(list) > 0 {
			list[len(list)-1].Unconfirmed = false
		}
		delete(r.pending, c.Identity)
	}
}

// recordUnrequested adds c to Timeline.Unasked if it qualifies.
func (r *replayer) recordUnrequested(index uint64, c *fsm.Change, before *snapshot.View) {
	if before == nil || c.Type != fsm.PlacementChanged || c.Cause != fsm.CausePlace || c.Request != (snapshot.RequestID{}) {
		return
	}
	if _, moves := before.Move(c.Identity); moves {
		return
	}
	name := c.Identity.String()
	for _, v := range slices.Backward(r.Identities[name]) {
		switch v.Phase {
		case placement.Settled:
			r.Unasked = append(r.Unasked, Carried{Index: index, Position: c.Position, Placed: name})
			return
		case placement.Pending:
			return
		}
	}
}

// compare compares the state of an identity in the model and in the state machine.
func (r *replayer) compare(id placement.Identity) error {
	entry, owner := r.view.Lookup(id)
	got := r.At(id.String(), r.view.Index)
	want := Version{Phase: entry.Phase}
	if owner != nil {
		want.Epoch, want.Member, want.Incarnation = uint64(entry.Epoch), string(owner.ID), uint64(entry.Owner)
	}
	if got.Phase == placement.Tombstone || got.Phase == placement.Absent {
		got.Epoch, got.Member, got.Incarnation = 0, "", 0
	}
	got.From = 0
	if got != want {
		return fmt.Errorf("%w at index %d: %v is %+v in the model, and %+v in the state machine", ErrDiffer, r.view.Index, id, got, want)
	}
	return nil
}

func (r *replayer) compareAll() error {
	if r.view == nil {
		return nil
	}
	settled, pending := 0, 0
	for name := range r.Identities { // any order
		id, err := placement.ParseIdentity(name)
		if err != nil {
			return err
		}
		if err := r.compare(id); err != nil {
			return err
		}
		switch r.At(name, r.view.Index).Phase {
		case placement.Settled:
			settled++
		case placement.Pending:
			pending++
		}
	}
	if s, p := r.view.Count(); s != settled || p != pending {
		return fmt.Errorf("%w: %d settled and %d pending in the model, %d and %d in the state machine", ErrDiffer, settled, pending, s, p)
	}
	return nil
}

// CallOf returns the ULID that all request IDs of one call have in common. A Place that continues
// after a recorded result uses a new request ID, derived from the first.
func CallOf(request string) string {
	id, err := ulid.ParseStrict(request)
	if err != nil {
		return request
	}
	return ulid.ULID(snapshot.RequestID(id).Call()).String()
}
