package fsm

import (
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// MembersMax is the maximum number of incarnations that may be alive at the same time.
const MembersMax = 100_000

// Machine is the state machine. It is not safe for concurrent use, but the views that it publishes
// are.
type Machine struct {
	// Observed enables Output.Changes. It may be changed between entries.
	Observed bool
	// Level is the highest feature level that the machine supports. It is [FeatureLevel] except in
	// tests. Apply returns an error for an entry that raises the cluster's level above it.
	Level uint32

	edit         *snapshot.Editor
	entry        entry // reused across calls to Apply
	out          *Output
	position     int // of the current command in its entry
	cause        Cause
	request      snapshot.RequestID // of the current command
	caller       caller             // of the current command
	callers      map[string]caller  // see callerNamed
	retainResult bool               // retain the current result although its verdict is not Done
	spares       [][]Change         // see Reuse
	aliveCount   int                // number of live incarnations

	// ahead holds the commands that are decoded but not yet applied, and the identities that they
	// refer to. Both alias the log entry.
	ahead struct {
		commands [commandsAhead]command
		ids      [commandsAhead]placement.Identity
	}

	plans planCache
	query placement.Query // reused, because an argument to a Strategy escapes to the heap
}

// New returns a machine that starts from the state in v, which it does not modify. It makes one
// pass over the view.
func New(v *snapshot.View) *Machine {
	m := &Machine{Level: FeatureLevel, edit: snapshot.NewEditor(v), plans: newPlanCache()}
	m.query.Load, m.query.KindLoad = m.load, m.kindLoad
	for member := range v.Members() {
		if member.State.Alive() {
			m.aliveCount++
		}
	}
	return m
}

// Publish returns the state as an immutable view.
func (m *Machine) Publish() *snapshot.View { return m.edit.Publish() }

// Apply applies one committed log entry. index must increase from call to call. data is not
// retained.
//
// The error is an [*EntryError]. After an error the machine must not be used, and the server must
// stop.
func (m *Machine) Apply(index, term uint64, data []byte) (*Output, error) {
	fail := func(err error) (*Output, error) { return nil, &EntryError{index, term, err} }
	if at := m.edit.View().Index; index <= at {
		return fail(fmt.Errorf("the state is already at index %d", at))
	}
	if err := decodeEntry(data, &m.entry); err != nil {
		return fail(err)
	}
	m.out = &Output{Index: index, Term: term}
	m.position, m.cause, m.request, m.caller = 0, NoCause, snapshot.RequestID{}, caller{}
	m.edit.SetPosition(index, term)
	if err := m.startGeneration(index); err != nil {
		return fail(err)
	}
	var err error
	if m.entry.start != nil {
		err = m.applyStart(m.entry.start)
	} else {
		err = m.applyBatch(term)
	}
	if err != nil {
		return fail(err)
	}
	m.out.Time, m.out.Barrier = m.edit.View().Time, m.edit.View().Barrier
	// Collect more than the batch can have created, so that garbage never accumulates.
	m.edit.Collect(4 + 2*len(m.entry.commands))
	return m.out, nil
}

// startGeneration starts the next generation of epochs if the current one's indexes are exhausted.
func (m *Machine) startGeneration(index uint64) error {
	c := m.edit.View().Cluster
	if index-c.EpochBase < placement.GenerationIndexes {
		return nil
	}
	if c.Generation == GenerationMax {
		return ErrGenerations
	}
	c.Generation++
	c.EpochBase = index
	m.edit.SetCluster(c)
	return nil
}

// epoch returns the epoch of the current command.
func (m *Machine) epoch() placement.Epoch {
	v := m.edit.View()
	return placement.MakeEpoch(v.Cluster.Generation, v.Index-v.Cluster.EpochBase, m.position)
}

func (m *Machine) applyStart(s *Start) error {
	c := m.edit.View().Cluster
	if s.ClusterID == "" {
		return errors.New("a Start has no cluster ID")
	}
	if c.ID == "" {
		c.ID, c.Seed, c.FeatureLevel = s.ClusterID, s.Seed, firstLevel
	} else if c.ID != s.ClusterID {
		return fmt.Errorf("a Start for cluster %q is in the log of cluster %q", s.ClusterID, c.ID)
	}
	m.out.FormerReadLease = c.MaxReadLease
	c.MaxReadLease = max(c.MaxReadLease, s.ReadLease)
	c.MaxMemberTTL = max(c.MaxMemberTTL, s.MemberTTL)
	m.edit.SetCluster(c)
	m.advanceTime(s.Time)
	m.out.Started, m.out.Server = true, s.Server
	return nil
}

func (m *Machine) applyBatch(term uint64) error {
	if m.edit.View().Cluster.ID == "" {
		return errors.New("the entry precedes the cluster's first Start")
	}
	if m.entry.batch.Term != term { // F1
		m.out.WrongTerm = true
		m.out.Results = make([]Result, len(m.entry.commands))
		for i := range m.out.Results {
			m.out.Results[i] = Result{Verdict: placement.WrongTerm, Index: m.out.Index}
		}
		return nil
	}
	if m.entry.batch.Barrier >= m.out.Index {
		return fmt.Errorf("barrier %d is not below the entry's index", m.entry.batch.Barrier)
	}
	if m.edit.SetBarrier(m.entry.batch.Barrier) { // F2
		m.recordChange(Change{Type: RemovalsCompleted})
	}
	m.advanceTime(m.entry.batch.Time)
	if n := len(m.entry.commands); n > 0 {
		m.out.Results = make([]Result, 0, n)
	}
	for at := 0; at < len(m.entry.commands); at += commandsAhead {
		if err := m.applyGroup(at, m.entry.commands[at:min(at+commandsAhead, len(m.entry.commands))]); err != nil {
			return err
		}
	}
	return nil
}

// commandsAhead is the number of commands that are decoded before the first is applied. Cache
// misses dominate the cost of updating a large index, so their index pages are prefetched together.
const commandsAhead = 64

// applyGroup applies consecutive commands of the entry, starting at position first.
func (m *Machine) applyGroup(first int, commands [][]byte) error {
	ids := m.ahead.ids[:0]
	for i, b := range commands {
		c, err := decodeCommand(b)
		if err != nil {
			return fmt.Errorf("command %d: %w", first+i, err)
		}
		m.ahead.commands[i] = c
		if id, ok := c.identity(); ok {
			ids = append(ids, id)
		}
		if c.request != (snapshot.RequestID{}) {
			m.edit.ExpectRequest(scopeOf(c.caller), c.request)
		}
	}
	m.edit.Expect(ids)
	for i := range commands {
		m.position = first + i
		r, err := m.applyCommand(&m.ahead.commands[i])
		if err != nil {
			return fmt.Errorf("command %d: %w", m.position, err)
		}
		m.out.Results = append(m.out.Results, r)
	}
	return nil
}

// applyCommand applies one command, unless it is a duplicate of a request that was already applied.
func (m *Machine) applyCommand(c *command) (Result, error) {
	m.cause, m.request, m.caller = Cause(c.op), c.request, caller{}
	owned := false
	if len(c.caller) > 0 {
		var verdict placement.Verdict
		if verdict, owned = m.admit(c); verdict != placement.Done {
			return Result{Verdict: verdict, Index: m.out.Index}, nil
		}
	}
	if c.request == (snapshot.RequestID{}) {
		return m.execute(c)
	}
	hash := xxh3.HashSeed(c.body, uint64(c.op))
	if old := m.recall(c.request, owned); old != nil {
		return m.retainedResult(old, hash), nil
	}
	if c.since != 0 && m.edit.View().ForgottenIndex() >= c.since {
		r := Result{Verdict: placement.Late, Index: m.out.Index}
		if c.again {
			r.Verdict = placement.Forgotten
		}
		return r, nil
	}
	m.retainResult = false
	r, err := m.execute(c)
	// Retain the result of a retry even if it changed nothing. The client acts on this result, so
	// an earlier attempt that is still in flight must have no effect when it arrives.
	isRetry := c.again && r.Verdict != placement.Denied
	if err == nil && (r.Verdict == placement.Done || m.retainResult || isRetry) {
		m.edit.Remember(snapshot.Result{
			Request: c.request, Body: hash, Index: r.Index, Verdict: r.Verdict, Entry: r.Entry, Incarnation: r.Incarnation,
			Session: r.Session, Token: r.Token, Queued: r.Queued, Scope: m.caller.scope,
		})
	}
	return r, err
}

// retainedResult returns the result for a duplicate request.
func (m *Machine) retainedResult(old *snapshot.Result, hash uint64) Result {
	if old.Body != hash {
		return Result{Verdict: placement.RequestReused, Index: m.out.Index}
	}
	return Result{
		Verdict: old.Verdict, Entry: old.Entry, Owner: m.edit.View().Incarnation(old.Entry.Owner),
		Incarnation: old.Incarnation, Session: old.Session, Token: old.Token, Queued: old.Queued,
		Index: old.Index, Remembered: true,
	}
}

func (m *Machine) execute(c *command) (Result, error) {
	r, err := m.dispatch(c)
	if r.Index == 0 {
		r.Index = m.out.Index
	}
	return r, err
}

func (m *Machine) dispatch(c *command) (Result, error) {
	if !m.levelAllows(c.op) {
		return Result{Verdict: placement.LevelNotReached}, nil
	}
	switch c.op {
	case opPlace:
		return m.applyPlace(c.body, c.hints, &c.offer)
	case opConfirm:
		return m.applyConfirm(c.body)
	case opFail:
		return m.applyFail(c.body)
	case opRelease:
		return m.applyRelease(c.body)
	case opEvict:
		return m.applyEvict(c.body)
	case opSetAlarm:
		return m.applySetAlarm(c.body)
	case opEndAlarm:
		return m.applyEndAlarm(c.body)
	case opClearAlarm:
		return m.applyClearAlarm(c.body)
	case opJoin:
		return m.applyJoin(c.body)
	case opLeave:
		return m.applyEnd(c.body, placement.MemberLeft)
	case opExpire:
		return m.applyEnd(c.body, placement.MemberExpired)
	case opDrain:
		return m.applyDrain(c.body)
	case opCordon:
		return m.applyCordon(c.body)
	case opRegisterServer:
		return m.applyRegisterServer(c.body)
	case opRemoveServer:
		return m.applyRemoveServer(c.body)
	case opRevoke:
		return m.applyRevoke(c.body)
	case opSetKind:
		return m.applySetKind(c.body)
	case opReportTable:
		return m.applyReportTable(c.body)
	case opAcceptTable:
		return m.applyAcceptTable(c.body)
	case opSetDefaultStrategy:
		return m.applySetDefaultStrategy(c.body)
	case opSetRebalancer:
		return m.applySetRebalancer(c.body)
	case opSetServerSettings:
		return m.applySetServerSettings(c.body)
	case opOpenSession:
		return m.applyOpenSession(c.body)
	case opCloseSession:
		return m.applyEndSession(c.body, placement.LockKept)
	case opExpireSession:
		return m.applyEndSession(c.body, placement.LockExpired)
	case opAcquireLock:
		return m.applyAcquireLock(c.body)
	case opReleaseLock:
		return m.applyReleaseLock(c.body)
	case opBreakLock:
		return m.applyBreakLock(c.body)
	case opEndLockDelay:
		return m.applyEndLockDelay(c.body)
	case opBlock:
		return m.applyBlock(c.body)
	case opUnblock:
		return m.applyUnblock(c.body)
	case opSetFeatureLevel:
		return m.applySetFeatureLevel(c.body)
	case opSetHealth:
		return m.applySetHealth(c.body)
	case opAwaitMembers:
		return m.applyAwaitMembers(c.body)
	case opMove:
		return m.applyMove(c.body)
	case opLowerLeases:
		return m.applyLowerLeases(c.body)
	}
	return Result{}, fmt.Errorf("command %d: %w", c.op, ErrUnknownCommand)
}

// sparesMax and spareChangesMax bound the number and the capacity of the slices that Reuse keeps.
const sparesMax, spareChangesMax = 64, 1024

// Reuse recycles out.Changes for later outputs. The caller must no longer use the slice. The values
// that its elements point to remain valid.
func (m *Machine) Reuse(out *Output) {
	if cap(out.Changes) > 0 && cap(out.Changes) <= spareChangesMax && len(m.spares) < sparesMax {
		clear(out.Changes) // drop the references
		m.spares = append(m.spares, out.Changes[:0])
	}
	out.Changes = nil
}

// spareChanges returns an empty slice: a recycled one of any capacity, or a new one for n changes.
func (m *Machine) spareChanges(n int) []Change {
	if last := len(m.spares) - 1; last >= 0 {
		s := m.spares[last]
		m.spares = m.spares[:last]
		return s
	}
	return make([]Change, 0, max(1, n))
}

func (m *Machine) recordChange(c Change) {
	if !m.Observed {
		return
	}
	if m.out.Changes == nil {
		m.out.Changes = m.spareChanges(len(m.entry.commands))
	}
	c.Cause, c.Position, c.Request, c.Caller = m.cause, m.position, m.request, m.caller.name
	m.out.Changes = append(m.out.Changes, c)
}
