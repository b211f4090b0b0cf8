package rafttransport

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/worker"
)

// asyncLog lets a leader replicate entries while it syncs them. It is below Raft's cache, which
// serves those entries meanwhile. At most one write is in flight.
//
// Invariant: no entry is applied or acknowledged to a client before a majority has synced it. Raft
// takes this server's copy for durable when StoreLogs returns, and relies on that in two ways:
//   - As the leader, it counts the copy toward a commit. A write is asynchronous only if the commit
//     needs another voter too, and [Transport.AppendEntries] withholds that voter's response.
//   - As a follower, it acknowledges entries and snapshots that its log already has, without a write.
//     [Transport.filterAndDeliver] withholds the request. A write that begins after that wait has
//     entries that did not exist when the request was sent.
type asyncLog struct {
	store      raft.LogStore
	allowed    func(term uint64) bool // reports whether commands of term may be written asynchronously
	workers    *worker.Pool
	latest     atomic.Pointer[asyncWrite] // nil before the first
	blocksRaft atomic.Bool                // a synchronous write is in flight
	failed     atomic.Bool                // an asynchronous write has failed
}

// asyncWrite is a write for which StoreLogs has not waited. All earlier writes have succeeded.
type asyncWrite struct {
	first uint64 // index of its first entry
	done  chan struct{}
	err   error
}

// wholeLog is an index after all entries.
const wholeLog = math.MaxUint64

// awaitSync waits until the entries up to index are durable. An error is permanent, because no write
// follows one that has failed.
func (l *asyncLog) awaitSync(index uint64) error {
	w := l.latest.Load()
	if w == nil || index < w.first {
		return nil
	}
	<-w.done
	return w.err
}

// StoreLogs appends entries. It waits for a configuration and for a new leader's first entry, so the
// whole log is durable whenever Raft starts to count other voters.
func (l *asyncLog) StoreLogs(list []*raft.Log) error {
	if err := l.awaitSync(wholeLog); err != nil {
		return err
	}
	notCommand := func(e *raft.Log) bool { return e.Type != raft.LogCommand }
	if len(list) == 0 || !l.allowed(list[0].Term) || slices.ContainsFunc(list, notCommand) {
		l.blocksRaft.Store(true)
		defer l.blocksRaft.Store(false)
		return l.store.StoreLogs(list)
	}
	w := &asyncWrite{first: list[0].Index, done: make(chan struct{})}
	l.latest.Store(w)
	l.workers.Go(func() {
		w.err = l.store.StoreLogs(list)
		l.failed.Store(w.err != nil)
		close(w.done)
	})
	return nil
}

// StoreLog implements [raft.LogStore].
func (l *asyncLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// GetLog reads an entry. It may be one in flight, because a compaction empties Raft's cache.
func (l *asyncLog) GetLog(index uint64, e *raft.Log) error {
	if err := l.awaitSync(index); err != nil {
		return err
	}
	return l.store.GetLog(index, e)
}

// FirstIndex implements [raft.LogStore]. An asynchronous write never has the log's first entry.
func (l *asyncLog) FirstIndex() (uint64, error) { return l.store.FirstIndex() }

// LastIndex implements [raft.LogStore].
func (l *asyncLog) LastIndex() (uint64, error) {
	if err := l.awaitSync(wholeLog); err != nil {
		return 0, err
	}
	return l.store.LastIndex()
}

// DeleteRange implements [raft.LogStore].
func (l *asyncLog) DeleteRange(first, last uint64) error {
	if err := l.awaitSync(wholeLog); err != nil {
		return err
	}
	return l.store.DeleteRange(first, last)
}

// IsMonotonic implements [raft.MonotonicLogStore].
func (l *asyncLog) IsMonotonic() bool {
	s, ok := l.store.(raft.MonotonicLogStore)
	return ok && s.IsMonotonic()
}

// leadsOtherVoters reports whether this server leads term, and cannot commit alone. It runs on Raft's
// main goroutine, which is the only one that changes either fact.
func (t *Transport) leadsOtherVoters(term uint64) bool {
	return t.isLeader(term) && slices.ContainsFunc(servers(t.raft.Load()), func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && s.ID != raft.ServerID(t.config.Server)
	})
}
