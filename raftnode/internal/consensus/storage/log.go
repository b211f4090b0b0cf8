package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// deletePrefixBatch and deleteSuffixBatch are the numbers of entries that one transaction deletes
// from the start and from the end of the log. A transaction holds bbolt's only write lock, for tens
// of milliseconds per 8,000 entries. Prefix batches are small because appends run concurrently.
// Suffix batches are larger because Raft's main goroutine waits for the whole deletion anyway.
const (
	deletePrefixBatch = 256
	deleteSuffixBatch = 4096
)

// Log wraps a [raft.LogStore] with checksums, batched deletions and a [Guard].
type Log struct {
	store raft.LogStore
	close func() error
	path  string
	guard *Guard
	// journal is the same as store for a log on disk, and nil otherwise.
	journal *journal

	closed   atomic.Bool
	appended atomic.Uint64 // see AppendedBytes
	// snapshot is the index of the latest snapshot that was taken or installed; see OnTail.
	snapshot *atomic.Uint64
	onTail   func()
}

const logBucket = "logs" // the bucket that raft-boltdb uses

// openLog opens the log, and creates it if it does not exist. If readOnly is set, it modifies
// nothing.
func openLog(path, journalPath string, guard *Guard, readOnly bool) (*Log, error) {
	options := boltOptions()
	options.ReadOnly = readOnly
	store, err := openBolt(path, logBucket, func() (*raftboltdb.BoltStore, error) {
		return raftboltdb.New(raftboltdb.Options{Path: path, MsgpackUseNewTimeFormat: true, BoltOptions: options})
	})
	if err != nil {
		return nil, err
	}
	j, err := openJournal(journalPath, store, guard, readOnly)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	l := NewLog(j, func() error { return errors.Join(j.Close(), guard.close(store.Close)) }, path, guard)
	l.journal = j
	return l, nil
}

// NewLog returns a Log that wraps store. path is only used in errors.
func NewLog(store raft.LogStore, close func() error, path string, guard *Guard) *Log {
	return &Log{store: store, close: close, path: path, guard: guard, snapshot: new(atomic.Uint64), onTail: func() {}}
}

// IsMonotonic returns true, which makes Raft clear the whole log when it installs a snapshot.
// Otherwise a log that conflicts with the snapshot could never be repaired (hashicorp/raft#697).
func (l *Log) IsMonotonic() bool { return true }

// AppendedBytes returns the size of all entries appended since the log was opened, plus those that
// followed the latest snapshot at that time.
func (l *Log) AppendedBytes() uint64 { return l.appended.Load() }

// FirstIndex returns the index of the first entry, or zero if the log is empty.
func (l *Log) FirstIndex() (uint64, error) { return l.index(l.store.FirstIndex) }

// LastIndex returns the index of the last entry, or zero if the log is empty.
func (l *Log) LastIndex() (uint64, error) { return l.index(l.store.LastIndex) }

func (l *Log) index(f func() (uint64, error)) (uint64, error) {
	i, err := l.readIndex(f)
	if err != nil {
		l.fail(err)
	}
	return i, err
}

// readIndex calls f, which reads an index from the store, and converts a memory fault to an error.
func (l *Log) readIndex(f func() (uint64, error)) (i uint64, err error) {
	err = l.guard.catchFaults(func() (err error) {
		i, err = f()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", l.path, err)
	}
	return i, nil
}

// fail stops the server. It ignores errors from late reads after the log has been closed.
func (l *Log) fail(err error) {
	if !l.closed.Load() {
		l.guard.Fail(err)
	}
}

// GetLog reads an entry and verifies its checksum. It returns [raft.ErrLogNotFound] if the entry
// does not exist. Any other error stops the server.
func (l *Log) GetLog(index uint64, log *raft.Log) error {
	err := l.get(index, log)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		l.fail(err)
	}
	return err
}

func (l *Log) get(index uint64, log *raft.Log) error {
	err := l.guard.catchFaults(func() error { return l.store.GetLog(index, log) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound // hashicorp/raft compares with ==
	case errors.Is(err, syscall.EIO):
		return fmt.Errorf("read entry %d of %s: %w", index, l.path, err)
	case err != nil:
		return &CorruptError{Path: l.path, What: fmt.Sprintf("entry %d cannot be read", index), Err: err}
	}
	n := len(log.Extensions) - crcBytes
	if n < 0 {
		return &CorruptError{Path: l.path, What: fmt.Sprintf("entry %d has no checksum", index)}
	}
	want := binary.LittleEndian.Uint32(log.Extensions[n:])
	log.Extensions = log.Extensions[:n:n]
	if n == 0 {
		log.Extensions = nil
	}
	if log.Index != index || checksum(log) != want {
		return &CorruptError{Path: l.path, What: fmt.Sprintf("checksum mismatch in entry %d", index)}
	}
	return nil
}

const crcBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC-32C of an entry's index, term, type, data and extensions.
func checksum(log *raft.Log) uint32 {
	var h [21]byte
	binary.LittleEndian.PutUint64(h[0:], log.Index)
	binary.LittleEndian.PutUint64(h[8:], log.Term)
	h[16] = byte(log.Type)
	binary.LittleEndian.PutUint32(h[17:], uint32(len(log.Data)))
	crc := crc32.Update(0, castagnoli, h[:])
	crc = crc32.Update(crc, castagnoli, log.Data)
	return crc32.Update(crc, castagnoli, log.Extensions)
}

// StoreLog appends one entry.
func (l *Log) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries and returns when they are durable.
func (l *Log) StoreLogs(logs []*raft.Log) error {
	sealed := make([]raft.Log, len(logs))
	pointers := make([]*raft.Log, len(logs))
	for i, log := range logs {
		sealed[i], pointers[i] = *log, &sealed[i]
		sealed[i].Extensions = binary.LittleEndian.AppendUint32(append([]byte{}, log.Extensions...), checksum(log))
		l.appended.Add(uint64(len(log.Data)))
	}
	if l.journal != nil {
		if err := l.journal.prepare(pointers); err != nil {
			return err
		}
	}
	return l.guard.write("append to log", func() error { return l.store.StoreLogs(pointers) })
}

// DeleteRange deletes the entries from first to last, inclusive. It works in batches, because one
// large deletion could exceed the stall timeout on a healthy disk. A suffix is deleted from the end
// backward, so a crash between batches leaves a shorter log without gaps.
func (l *Log) DeleteRange(first, last uint64) error {
	end, err := l.LastIndex()
	if err != nil {
		return err
	}
	for left := last - first + 1; left > 0; {
		n := min(left, deletePrefixBatch)
		at := last - left + 1
		if last >= end {
			n = min(left, deleteSuffixBatch)
			at = first + left - n
		} else if l.guard.stopping.Load() {
			return errStopping
		}
		if l.journal != nil { // wait outside the guarded write: the flush has its own timeout
			if err := l.journal.waitFlushed(at + n - 1); err != nil {
				return err
			}
		}
		if err := l.guard.write("compact log", func() error { return l.store.DeleteRange(at, at+n-1) }); err != nil {
			return err
		}
		left -= n
	}
	// Only report a deletion that covers the snapshot's index. A conflict with a new leader can
	// also empty a log that starts right after the snapshot, but that is harmless.
	if snapshot := l.snapshot.Load(); first <= snapshot && snapshot <= last {
		if begin, err := l.FirstIndex(); err == nil && begin == 0 {
			l.onTail()
		}
	}
	return nil
}

// OnTail registers f to be called when installing a snapshot has cleared a log that reached or
// passed the snapshot's index. The caller must then reopen Raft. hashicorp/raft still caches the
// last entry of the old log, so it would reject every append and be sent the snapshot again,
// forever (hashicorp/raft#697).
func (l *Log) OnTail(snapshot *atomic.Uint64, f func()) { l.snapshot, l.onTail = snapshot, f }

// Verify reads every entry, verifies its checksum and checks that the log has no gaps. snapshot is
// the index of the latest snapshot.
func (l *Log) Verify(snapshot uint64) error {
	return l.each(func(e *raft.Log) error {
		if e.Index > snapshot {
			l.appended.Add(uint64(len(e.Data)))
		}
		return nil
	})
}

// Close closes the store.
func (l *Log) Close() error {
	l.closed.Store(true)
	return l.guard.close(l.close)
}
