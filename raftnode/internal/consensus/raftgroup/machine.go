package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/snapshot"
)

// machine implements [raft.FSM]. It applies entries to an [fsm.Machine], and publishes the
// resulting view before Raft completes their futures.
type machine struct {
	fsm    *fsm.Machine // used only on Raft's FSM goroutine
	broken bool         // an entry could not be applied, so no later one is
	stop   func(error)  // stops the server
	level  uint32       // the highest feature level that this server supports
	timed  bool         // responses carry timestamps for tracing

	view      atomic.Pointer[snapshot.View] // the newest published view
	newest    atomic.Pointer[newestEntry]   // the same, with its entry; stored after view
	waiters   waiters                       // calls that wait for a view
	feed      atomic.Pointer[Feed]          // receives the changes for the leader's driver
	onRemoval func(index uint64)            // called with the newest removal of each published view
	events    events.Ring                   // recent events, for watches and histories
	applied   atomic.Uint64                 // number of commands

	horizon  replayHorizon     // tells replayed entries from new ones
	onMember func(MemberEvent) // may be nil
}

var errBroken = errors.New("the state machine is stopped")

func newMachine(stop func(error), level uint32) *machine {
	m := &machine{fsm: fsm.New(snapshot.Empty()), stop: stop, level: level, onRemoval: func(uint64) {}}
	m.fsm.Level, m.fsm.Observed = level, true // record changes for the event ring
	m.view.Store(snapshot.Empty())
	return m
}

// Apply implements [raft.FSM].
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries and publishes the resulting view. The response to an entry is an
// *fsm.Output, a *timedOutput if m.timed is set, or an error if the machine has stopped.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	if !m.timed {
		return m.applyBatch(logs, nil)
	}
	began := make([]time.Time, len(logs))
	responses := m.applyBatch(logs, began)
	published := time.Now()
	for i, r := range responses {
		if out, ok := r.(*fsm.Output); ok {
			responses[i] = &timedOutput{out, began[i], published}
		}
	}
	return responses
}

// applyBatch implements ApplyBatch. If began is not nil, it records there when each entry was
// started.
func (m *machine) applyBatch(logs []*raft.Log, began []time.Time) []any {
	responses := make([]any, len(logs))
	feed := m.feed.Load()
	var outputs []*fsm.Output
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if m.broken {
			responses[i] = errBroken
			continue
		}
		if began != nil {
			began[i] = time.Now()
		}
		out, err := m.fsm.Apply(l.Index, l.Term, l.Data)
		if err != nil {
			m.broken = true
			responses[i] = errBroken
			m.stop(err)
			continue
		}
		responses[i] = out
		outputs = append(outputs, out)
		m.applied.Add(uint64(len(out.Results)))
		if endsMember(out) {
			m.publish(m.fsm.Publish(), outputs, feed)
			outputs = nil
		}
	}
	if len(outputs) > 0 && !m.broken {
		m.publish(m.fsm.Publish(), outputs, feed)
	}
	return responses
}

// endsMember reports whether a member ended in an entry. Only the view right after that entry shows
// what the member owned, so that view must be published.
func endsMember(out *fsm.Output) bool {
	return slices.ContainsFunc(out.Changes, func(c fsm.Change) bool { return c.Type == fsm.MemberEnded })
}

// publish makes v the current view and then wakes its waiters. It adds the events first, so a
// reader that has the view also finds the events that led to it.
func (m *machine) publish(v *snapshot.View, outputs []*fsm.Output, feed *Feed) {
	m.events.Add(outputs, v)
	prev := m.view.Swap(v)
	newest := &newestEntry{v, placement.BatchCommandsMax} // a snapshot does not say how many
	if len(outputs) > 0 {
		newest.commands = len(outputs[len(outputs)-1].Results)
	}
	m.newest.Store(newest)
	if r := removalIn(v, outputs); r != 0 {
		m.onRemoval(r)
	}
	if feed != nil {
		feed.add(prev.Index, v, outputs)
	}
	for _, out := range outputs {
		if m.horizon.isNew(out.Index, out.Term) && m.onMember != nil {
			reportMembers(out, v, m.onMember)
		}
		m.fsm.Reuse(out) // the ring and the feed have copies, and proposers read only the results
	}
	m.waiters.wake(v)
}

// StoreConfiguration implements [raft.ConfigurationStore], so that Raft's snapshots also cover
// configuration entries.
func (m *machine) StoreConfiguration(uint64, raft.Configuration) {}

// Snapshot implements [raft.FSM]. Views are immutable, so it only copies a pointer.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.broken {
		return nil, errBroken
	}
	return persister{m.view.Load()}, nil
}

type persister struct{ view *snapshot.View }

// Persist writes the view. After an error, Raft cancels the sink.
func (p persister) Persist(sink raft.SnapshotSink) error {
	if err := p.view.Encode(sink); err != nil {
		return err
	}
	return sink.Close()
}

// Release does nothing: the garbage collector frees the view.
func (p persister) Release() {}

// Restore replaces the state with a snapshot. A snapshot from a newer version stops the server.
func (m *machine) Restore(rc io.ReadCloser) error {
	v, err := viewOf(rc)
	if err == nil {
		err = errors.Join(rc.Close(), fsm.CheckLevel(v, m.level))
	}
	if _, isNewer := errors.AsType[*snapshot.NewerFormatError](err); isNewer {
		err = fmt.Errorf("%w: %w", fsm.ErrFeatureLevel, err)
	}
	if errors.Is(err, fsm.ErrFeatureLevel) {
		m.broken = true
		m.stop(err)
	}
	if err != nil {
		return err
	}
	m.fsm = fsm.New(v)
	m.fsm.Level, m.fsm.Observed = m.level, true
	m.broken = false
	m.events.Begin(v)
	m.publish(v, nil, nil) // a feed detects the gap at the next index
	return nil
}

// viewOf decodes a snapshot, unless package storage has already decoded it.
func viewOf(rc io.ReadCloser) (*snapshot.View, error) {
	inner := rc
	if w, ok := rc.(raft.ReadCloserWrapper); ok {
		inner = w.WrappedReadCloser()
	}
	if d, ok := inner.(storage.View); ok {
		return d.View(), nil
	}
	v, err := snapshot.Decode(rc)
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return v, nil
}

var (
	_ raft.BatchingFSM        = (*machine)(nil)
	_ raft.ConfigurationStore = (*machine)(nil)
)

// waiters holds the calls that wait for a view.
type waiters struct {
	mu   sync.Mutex
	list map[*waiter]struct{}
}

type waiter struct {
	want func(*snapshot.View) bool
	ch   chan struct{}
}

// add registers a waiter whose channel is closed when want returns true for a published view.
func (w *waiters) add(want func(*snapshot.View) bool) *waiter {
	x := &waiter{want: want, ch: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.list == nil {
		w.list = map[*waiter]struct{}{}
	}
	w.list[x] = struct{}{}
	return x
}

func (w *waiters) remove(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.list, x)
}

func (w *waiters) wake(v *snapshot.View) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for x := range w.list {
		if x.want(v) {
			delete(w.list, x)
			close(x.ch)
		}
	}
}
