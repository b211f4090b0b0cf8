package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// blockBytes is the unit in which a disk is assumed to write, and to corrupt, data.
	blockBytes = 4096
	// headerBytes is the size of a block's header. The rest of the block holds one part of a
	// record.
	headerBytes = 32
	partBytes   = blockBytes - headerBytes
	// journalBlocks is the size of the file in blocks. An append of more than partsMax parts
	// bypasses the journal.
	journalBlocks = 1024
	partsMax      = journalBlocks / 4
	// flushDelay is how long entries are batched before they are flushed to the store.
	flushDelay = 500 * time.Millisecond

	readBlocks = 32 // blocks per read during recovery

	journalMagic = 0x31306a62 // "bj01"
)

// journal is a write-ahead log in front of the bbolt log store. An append to the journal is durable
// after one sync, whereas bbolt needs two in sequence. A background goroutine flushes entries to
// bbolt in batches.
//
// The file is a ring of blocks. Each append is one record with the next sequence number, split into
// as many parts as necessary, one per block. Every block is written twice, so that later corruption
// of one block is not mistaken for an incomplete write. Each block starts with a [blockHeader].
//
// Recovery replays the records from the one that the newest header names in its field from. A record
// without entries is a checkpoint, which only advances that field.
type journal struct {
	store raft.LogStore
	file  blockFile
	path  string
	guard *Guard

	// writeLock is a semaphore held while writing to the file, or while excluding such writes. It
	// can be held for as long as a slow disk takes.
	writeLock chan struct{}
	wake      chan struct{} // signals that there are entries to flush
	flushNow  chan struct{} // signals that a caller is waiting for the flush
	done      chan struct{}
	flusher   sync.WaitGroup
	buf       []byte // reusable write buffer, guarded by writeLock

	mu        sync.Mutex
	flushed   *sync.Cond
	tail      []*raft.Log     // entries not yet flushed to the store, ascending
	records   []journalRecord // records whose blocks must not be overwritten, ascending
	seq       uint64          // sequence number of the latest record
	nextBlock int             // the block after the latest record
	err       error           // the flush error; permanent
}

// journalRecord describes one record in the ring.
type journalRecord struct {
	seq    uint64
	blocks int
	last   uint64 // index of its last entry; zero for a checkpoint
}

// blockFile is the journal's file. Tests replace it.
type blockFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes the written data durable.
	Sync() error
}

// openJournal opens the journal for a store, and creates the file if it does not exist. It flushes
// recovered entries to the store. If readOnly is set, it keeps them in memory and modifies nothing.
func openJournal(path string, store raft.LogStore, guard *Guard, readOnly bool) (_ *journal, err error) {
	flags := os.O_RDWR | os.O_CREATE
	if readOnly {
		flags = os.O_RDONLY
	}
	file, err := os.OpenFile(path, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing", ErrIncomplete, path)
	} else if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, file.Close())
		}
	}()
	fi, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	switch size := fi.Size(); {
	case size == 0 && !readOnly:
		if err := file.Truncate(journalBlocks * blockBytes); err != nil {
			return nil, fmt.Errorf("create journal: %w", err)
		}
	case size != journalBlocks*blockBytes:
		return nil, &CorruptError{Path: path, What: fmt.Sprintf("size is %d bytes, expected %d", size, journalBlocks*blockBytes)}
	}
	return newJournal(path, dataFile{file}, store, guard, readOnly)
}

func newJournal(path string, file blockFile, store raft.LogStore, guard *Guard, readOnly bool) (*journal, error) {
	j := &journal{
		store: store, file: file, path: path, guard: guard,
		writeLock: make(chan struct{}, 1), wake: make(chan struct{}, 1), flushNow: make(chan struct{}, 1), done: make(chan struct{}),
	}
	j.flushed = sync.NewCond(&j.mu)
	if err := j.recover(); err != nil {
		return nil, err
	}
	if readOnly {
		close(j.done)
		return j, nil
	}
	if len(j.tail) > 0 {
		if err := guard.write("move log", func() error { return store.StoreLogs(j.tail) }); err != nil {
			return nil, err
		}
		j.tail = nil
	}
	// Skip a sequence number, which an interrupted write may have used without leaving a trace.
	// Always write a checkpoint: its sync also makes the size of a new file durable.
	j.seq++
	if err := j.checkpoint(); err != nil {
		return nil, err
	}
	j.flusher.Go(j.flushLoop)
	return j, nil
}

// FirstIndex returns the index of the first entry, or zero if the log is empty.
func (j *journal) FirstIndex() (uint64, error) {
	j.mu.Lock()
	first := uint64(0)
	if len(j.tail) > 0 {
		first = j.tail[0].Index
	}
	j.mu.Unlock()
	// A concurrent flush adds entries to the store before it removes them from the tail.
	if i, err := j.store.FirstIndex(); i != 0 || err != nil {
		return i, err
	}
	return first, nil
}

// LastIndex returns the index of the last entry, or zero if the log is empty.
func (j *journal) LastIndex() (uint64, error) {
	j.mu.Lock()
	if n := len(j.tail); n > 0 {
		defer j.mu.Unlock()
		return j.tail[n-1].Index, nil
	}
	j.mu.Unlock()
	return j.store.LastIndex()
}

// GetLog reads an entry.
func (j *journal) GetLog(index uint64, log *raft.Log) error {
	j.mu.Lock()
	if len(j.tail) > 0 && index >= j.tail[0].Index && index-j.tail[0].Index < uint64(len(j.tail)) {
		defer j.mu.Unlock()
		*log = *j.tail[index-j.tail[0].Index]
		return nil
	}
	j.mu.Unlock()
	return j.store.GetLog(index, log)
}

// StoreLog appends an entry.
func (j *journal) StoreLog(log *raft.Log) error { return j.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries and returns when they are durable. It retains the entries.
func (j *journal) StoreLogs(logs []*raft.Log) error {
	j.writeLock <- struct{}{}
	defer func() { <-j.writeLock }()
	if err := j.prepareLocked(logs); err != nil {
		return err
	}
	payload := encodeEntries(logs)
	if partsOf(len(payload)) > partsMax {
		return j.store.StoreLogs(logs)
	}
	if err := j.write(payload, logs[len(logs)-1].Index); err != nil {
		return err
	}
	j.mu.Lock()
	j.tail = append(j.tail, logs...)
	j.mu.Unlock()
	signal(j.wake)
	return nil
}

// prepare waits until there is space for the entries. Callers run it before the guarded append,
// because it may wait for other writes, which have their own stall timeouts.
func (j *journal) prepare(logs []*raft.Log) error {
	j.writeLock <- struct{}{}
	defer func() { <-j.writeLock }()
	return j.prepareLocked(logs)
}

// prepareLocked is prepare for a caller that holds writeLock. For an append that bypasses the
// journal, it waits until all earlier entries are flushed.
func (j *journal) prepareLocked(logs []*raft.Log) error {
	if parts := partsOf(entriesBytes(logs)); parts <= partsMax {
		return j.waitForSpace(parts)
	}
	return j.waitFlushed(math.MaxUint64)
}

// DeleteRange deletes the entries from first to last, inclusive.
func (j *journal) DeleteRange(first, last uint64) error {
	j.writeLock <- struct{}{}
	newest, err := j.LastIndex()
	if err == nil && last >= newest {
		defer func() { <-j.writeLock }()
		return j.deleteSuffix(first, last)
	}
	<-j.writeLock // appends may continue while a prefix is deleted
	if err == nil {
		err = j.waitFlushed(last)
	}
	if err != nil {
		return err
	}
	return j.store.DeleteRange(first, last)
}

// deleteSuffix deletes a range that includes the last entry. It first writes a checkpoint, or
// recovery would bring the deleted entries back. The caller must hold writeLock.
func (j *journal) deleteSuffix(first, last uint64) error {
	if err := j.waitFlushed(math.MaxUint64); err != nil {
		return err
	}
	if len(j.records) != 1 || j.records[0].last != 0 {
		if err := j.checkpoint(); err != nil {
			return err
		}
	}
	return j.store.DeleteRange(first, last)
}

// Close flushes the remaining entries and closes the file. The journal must not be used afterwards.
func (j *journal) Close() error {
	select {
	case <-j.done: // opened read-only
		return j.file.Close()
	default:
	}
	err := j.waitFlushed(math.MaxUint64)
	close(j.done)
	j.flusher.Wait()
	return errors.Join(err, j.file.Close())
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// waitFlushed waits until all entries up to index are in the store.
func (j *journal) waitFlushed(index uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.err == nil && len(j.tail) > 0 && j.tail[0].Index <= index {
		signal(j.flushNow)
		j.flushed.Wait()
	}
	return j.err
}

// flushLoop flushes entries to the store until the journal is closed or a flush fails.
func (j *journal) flushLoop() {
	for {
		select {
		case <-j.wake:
		case <-j.done:
			return
		}
		timer := time.NewTimer(flushDelay)
		select {
		case <-timer.C:
		case <-j.flushNow:
		case <-j.done:
		}
		timer.Stop()
		j.mu.Lock()
		list := slices.Clip(j.tail)
		j.mu.Unlock()
		if len(list) == 0 {
			continue
		}
		err := j.guard.write("move log", func() error { return j.store.StoreLogs(list) })
		j.mu.Lock()
		if err == nil {
			j.tail = slices.Clone(j.tail[len(list):])
		}
		j.err = err
		left := len(j.tail) > 0
		j.flushed.Broadcast()
		j.mu.Unlock()
		if err != nil {
			return
		}
		if left {
			signal(j.wake)
		}
	}
}

// firstNeededSeq returns the sequence number of the first record with unflushed entries, or that of
// the next record if there is none. The caller must hold mu.
func (j *journal) firstNeededSeq() uint64 {
	if len(j.tail) > 0 {
		for _, r := range j.records {
			if r.last >= j.tail[0].Index {
				return r.seq
			}
		}
	}
	return j.seq + 1
}

// waitForSpace waits until the ring has space for a record with the given number of parts, plus a
// checkpoint. A block can only be reused after a later record has declared it unneeded.
func (j *journal) waitForSpace(parts int) error {
	for {
		j.mu.Lock()
		used := 0
		for _, r := range j.records {
			used += r.blocks
		}
		needed, err := j.firstNeededSeq(), j.err
		first := j.seq + 1
		if len(j.records) > 0 {
			first = j.records[0].seq
		}
		oldest := uint64(0)
		if len(j.tail) > 0 {
			oldest = j.tail[0].Index
		}
		j.mu.Unlock()
		switch {
		case err != nil:
			return err
		case used+2*parts+2 <= journalBlocks:
			return nil
		case needed > first:
			err = j.guard.write("make room in log", j.checkpoint)
		default:
			err = j.waitFlushed(oldest)
		}
		if err != nil {
			return err
		}
	}
}

// checkpoint writes an empty record, so that recovery skips all records that have been flushed.
func (j *journal) checkpoint() error { return j.write(nil, 0) }

// write writes and syncs one record. The caller must hold writeLock and have waited for space.
func (j *journal) write(payload []byte, last uint64) error {
	j.mu.Lock()
	seq, from, at := j.seq+1, j.firstNeededSeq(), j.nextBlock
	j.mu.Unlock()
	parts := partsOf(len(payload))
	b := append(j.buf[:0], make([]byte, 2*parts*blockBytes)...)
	j.buf = b
	for i := range 2 * parts {
		block, part := b[i*blockBytes:(i+1)*blockBytes], i%parts
		data := payload[min(len(payload), part*partBytes):min(len(payload), (part+1)*partBytes)]
		copy(block[headerBytes:], data)
		header := blockHeader{seq: seq, from: from, part: part, parts: parts, length: len(data), copy: i / parts}
		header.encode(block)
	}
	before := min(len(b), (journalBlocks-at)*blockBytes) // the rest wraps around to the start of the file
	_, err := j.file.WriteAt(b[:before], int64(at)*blockBytes)
	if err == nil && before < len(b) {
		_, err = j.file.WriteAt(b[before:], 0)
	}
	if err == nil {
		err = j.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", j.path, err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.seq, j.nextBlock = seq, (at+2*parts)%journalBlocks
	j.records = slices.DeleteFunc(j.records, func(r journalRecord) bool { return r.seq < from })
	j.records = append(j.records, journalRecord{seq, 2 * parts, last})
	return nil
}

// partsOf returns the number of parts that a payload of n bytes needs.
func partsOf(n int) int { return max(1, (n+partBytes-1)/partBytes) }
