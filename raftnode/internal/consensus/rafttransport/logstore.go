package rafttransport

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// SnapshotStore is what the log needs to know about the stored snapshots.
type SnapshotStore interface {
	// Newest holds the last log index of the newest snapshot, or zero if there is none.
	Newest() *atomic.Uint64
	// Size returns the size in bytes of the newest snapshot.
	Size() uint64
	// List returns the snapshots, newest first.
	List() ([]*raft.SnapshotMeta, error)
}

// cachedEntries is how many of the latest entries stay in memory.
const cachedEntries = 512

// logStore is the log as Raft sees it. Raft clears the log when it installs a snapshot. If the
// first entry after the snapshot then conflicts with the next leader's, Raft reads the term of the
// snapshot's last entry from the log, where it no longer is. The two logs would match nowhere, and
// the leader would resend the same snapshot forever.
type logStore struct {
	*raft.LogCache
	snapshots    SnapshotStore
	raft         *atomic.Pointer[raft.Raft] // holds nil until Raft has started
	retention    *logRetention
	emptyAppends *emptyAppendCache
}

// GetLog reads an entry. For the last entry of the newest snapshot, it returns the index and term
// even if the log lacks it. That stub is never replicated, because a leader first reads the
// preceding entry, which is missing. A received snapshot that could not be restored does not count,
// because entries appended after it would leave a gap.
func (l logStore) GetLog(index uint64, log *raft.Log) error {
	err := l.LogCache.GetLog(index, log)
	if !errors.Is(err, raft.ErrLogNotFound) || index < 2 || index != l.snapshots.Newest().Load() {
		return err
	}
	if r := l.raft.Load(); r != nil && r.AppliedIndex() < index {
		return err
	}
	list, e := l.snapshots.List()
	if e != nil || len(list) == 0 || list[0].Index != index {
		return err
	}
	*log = raft.Log{Index: index, Term: list[0].Term}
	return nil
}

// StoreLogs appends entries. If the log was cleared for a snapshot, it rejects entries that the
// snapshot covers. hashicorp/raft would accept a delayed request with the log's very first entries,
// and the next append would then leave a gap.
func (l logStore) StoreLogs(list []*raft.Log) error {
	if last, err := l.LastIndex(); err != nil {
		return err
	} else if last == 0 && len(list) > 0 && list[0].Index <= l.snapshots.Newest().Load() {
		return errRedundant
	}
	if len(list) > 0 {
		l.emptyAppends.recordWrite(list[len(list)-1].Index)
	}
	return l.LogCache.StoreLogs(list)
}

// DeleteRange deletes entries. During a compaction, it retains those that a peer still needs: see
// logRetention.
func (l logStore) DeleteRange(first, last uint64) error {
	if end, err := l.LastIndex(); err != nil {
		return err
	} else if last < end {
		last = l.retention.compactionLimit(last, retainedCompactions(l.snapshots.Size()))
	}
	if last < first {
		return nil
	}
	return l.LogCache.DeleteRange(first, last)
}
