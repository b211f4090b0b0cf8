package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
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
	// blockBytes is what a disk writes, and damages, as one.
	blockBytes = 4096
	// headerBytes of each block say what it is part of.
	headerBytes = 32
	partBytes   = blockBytes - headerBytes
	// journalBlocks are those of the file. What would take a quarter of them goes to the store at once.
	journalBlocks = 1024
	partsMax      = journalBlocks / 4
	// moveAfter is how long entries wait for others to go to the store with.
	moveAfter = 500 * time.Millisecond

	readBlocks = 32 // at a time

	journalMagic = 0x31306a62 // "bj01"
)

// journal is a log in front of another one, which is kept by bbolt. What is appended is durable after one sync of a file of its own; bbolt takes two, one after the other, and
// a commit waits for those of the leader, and then for those of a follower. Entries go on to bbolt soon afterwards, many at a time.
//
// The file is a ring of blocks. An append is a record, with a number that is larger by one than that of the one before, in as many blocks as it takes, each of which is
// there twice: so a block that was damaged later is not taken for one that was never written whole. Each says as well from which record on there may be entries that bbolt does
// not have. When the file is opened, those of the records from there on that bbolt lacks are read.
type journal struct {
	store raft.LogStore
	file  disk
	path  string
	guard *Guard

	// writing is full while somebody writes to the file, or must not find it written to. Others wait for it while the disk is slow.
	writing chan struct{}
	wake    chan struct{} // there are entries to be moved
	hurry   chan struct{} // somebody waits for that
	over    chan struct{}
	mover   sync.WaitGroup
	blocks  []byte // of who holds writing, used again

	mu      sync.Mutex
	moved   *sync.Cond
	tail    []*raft.Log // what the store does not have, ascending
	records []record    // those whose blocks must stay, ascending
	number  uint64      // of the newest
	next    int         // the block behind it
	err     error       // of the store; final
}

// record is where an append is, and what it has.
type record struct {
	number uint64
	blocks int
	last   uint64 // index of its last entry; zero for none
}

// disk is the file of a journal.
type disk interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes what was written durable.
	Sync() error
}

// openJournal opens the journal in front of a store, and makes its file when the store is new. What the store lacks is moved there; or read alone, when the file is not to be
// changed.
func openJournal(path string, store raft.LogStore, guard *Guard, readOnly bool) (_ *journal, err error) {
	flags := os.O_RDWR | os.O_CREATE
	if readOnly {
		flags = os.O_RDONLY
	}
	file, err := os.OpenFile(path, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: there is no %s", ErrIncomplete, path)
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
			return nil, fmt.Errorf("make journal: %w", err)
		}
	case size != journalBlocks*blockBytes:
		return nil, &CorruptError{Path: path, What: fmt.Sprintf("it has %d bytes, not %d", size, journalBlocks*blockBytes)}
	}
	return newJournal(path, dataFile{file}, store, guard, readOnly)
}

func newJournal(path string, file disk, store raft.LogStore, guard *Guard, readOnly bool) (*journal, error) {
	j := &journal{
		store: store, file: file, path: path, guard: guard,
		writing: make(chan struct{}, 1), wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), over: make(chan struct{}),
	}
	j.moved = sync.NewCond(&j.mu)
	if err := j.recover(); err != nil {
		return nil, err
	}
	if readOnly {
		close(j.over)
		return j, nil
	}
	if len(j.tail) > 0 {
		if err := guard.write("move log", func() error { return store.StoreLogs(j.tail) }); err != nil {
			return nil, err
		}
		j.tail = nil
	}
	// Always: that makes the length of a new file durable, too. A record may have been begun of which nothing is left; its number is not used again.
	j.number++
	if err := j.forget(); err != nil {
		return nil, err
	}
	j.mover.Go(j.move)
	return j, nil
}

// FirstIndex returns the index of the oldest entry, zero for none.
func (j *journal) FirstIndex() (uint64, error) {
	j.mu.Lock()
	first := uint64(0)
	if len(j.tail) > 0 {
		first = j.tail[0].Index
	}
	j.mu.Unlock()
	// What is moved meanwhile is in the store before it is gone from the tail.
	if i, err := j.store.FirstIndex(); i != 0 || err != nil {
		return i, err
	}
	return first, nil
}

// LastIndex returns the index of the newest entry, zero for none.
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

// StoreLogs appends entries, and returns when they are durable. It keeps them.
func (j *journal) StoreLogs(logs []*raft.Log) error {
	j.writing <- struct{}{}
	defer func() { <-j.writing }()
	if err := j.ready(logs); err != nil {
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

// prepare waits until there is room for entries: that takes writes that are watched by themselves, and is no part of the one that follows.
func (j *journal) prepare(logs []*raft.Log) error {
	j.writing <- struct{}{}
	defer func() { <-j.writing }()
	return j.ready(logs)
}

// ready does that. What is too large for the journal goes behind all that it has. The caller holds writing.
func (j *journal) ready(logs []*raft.Log) error {
	if parts := partsOf(entriesBytes(logs)); parts <= partsMax {
		return j.room(parts)
	}
	return j.await(math.MaxUint64)
}

// DeleteRange deletes entries.
func (j *journal) DeleteRange(first, last uint64) error {
	j.writing <- struct{}{}
	newest, err := j.LastIndex()
	if err == nil && last >= newest {
		defer func() { <-j.writing }()
		return j.deleteEnd(first, last)
	}
	<-j.writing // others append meanwhile
	if err == nil {
		err = j.await(last)
	}
	if err != nil {
		return err
	}
	return j.store.DeleteRange(first, last)
}

// deleteEnd deletes entries up to the newest. The journal has to forget them first, or they would come back. The caller holds writing.
func (j *journal) deleteEnd(first, last uint64) error {
	if err := j.await(math.MaxUint64); err != nil {
		return err
	}
	if len(j.records) != 1 || j.records[0].last != 0 {
		if err := j.forget(); err != nil {
			return err
		}
	}
	return j.store.DeleteRange(first, last)
}

// Close moves what is left and closes the file. Nobody may use the journal any more.
func (j *journal) Close() error {
	select {
	case <-j.over: // it was for reading alone
		return j.file.Close()
	default:
	}
	err := j.await(math.MaxUint64)
	close(j.over)
	j.mover.Wait()
	return errors.Join(err, j.file.Close())
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// await waits until the store has all entries up to an index.
func (j *journal) await(index uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.err == nil && len(j.tail) > 0 && j.tail[0].Index <= index {
		signal(j.hurry)
		j.moved.Wait()
	}
	return j.err
}

// move moves entries to the store until the journal is closed.
func (j *journal) move() {
	for {
		select {
		case <-j.wake:
		case <-j.over:
			return
		}
		timer := time.NewTimer(moveAfter)
		select {
		case <-timer.C:
		case <-j.hurry:
		case <-j.over:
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
		j.moved.Broadcast()
		j.mu.Unlock()
		if err != nil {
			return
		}
		if left {
			signal(j.wake)
		}
	}
}

// needed is the number of the first record with entries that the store lacks, or else of the next one. The caller holds mu.
func (j *journal) needed() uint64 {
	if len(j.tail) > 0 {
		for _, r := range j.records {
			if r.last >= j.tail[0].Index {
				return r.number
			}
		}
	}
	return j.number + 1
}

// room waits until there is room for a record, and for an empty one behind it. Blocks stay until a later record says that they are not needed.
func (j *journal) room(parts int) error {
	for {
		j.mu.Lock()
		used := 0
		for _, r := range j.records {
			used += r.blocks
		}
		needed, err := j.needed(), j.err
		first := j.number + 1
		if len(j.records) > 0 {
			first = j.records[0].number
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
			err = j.guard.write("make room in log", j.forget)
		default:
			err = j.await(oldest)
		}
		if err != nil {
			return err
		}
	}
}

// forget has what the store has by now count no more in the journal.
func (j *journal) forget() error { return j.write(nil, 0) }

// write writes a record, and syncs it. The caller has seen to the room, and holds writing.
func (j *journal) write(payload []byte, last uint64) error {
	j.mu.Lock()
	number, from, at := j.number+1, j.needed(), j.next
	j.mu.Unlock()
	parts := partsOf(len(payload))
	b := append(j.blocks[:0], make([]byte, 2*parts*blockBytes)...)
	j.blocks = b
	for i := range 2 * parts {
		block, part := b[i*blockBytes:(i+1)*blockBytes], i%parts
		data := payload[min(len(payload), part*partBytes):min(len(payload), (part+1)*partBytes)]
		binary.LittleEndian.PutUint32(block[4:], journalMagic)
		binary.LittleEndian.PutUint64(block[8:], number)
		binary.LittleEndian.PutUint64(block[16:], from)
		binary.LittleEndian.PutUint16(block[24:], uint16(part))
		binary.LittleEndian.PutUint16(block[26:], uint16(parts))
		binary.LittleEndian.PutUint16(block[28:], uint16(len(data)))
		binary.LittleEndian.PutUint16(block[30:], uint16(i/parts))
		copy(block[headerBytes:], data)
		binary.LittleEndian.PutUint32(block, crc32.Checksum(block[4:], castagnoli))
	}
	before := min(len(b), (journalBlocks-at)*blockBytes) // the rest goes to the beginning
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
	j.number, j.next = number, (at+2*parts)%journalBlocks
	j.records = append(slices.DeleteFunc(j.records, func(r record) bool { return r.number < from }), record{number, 2 * parts, last})
	return nil
}

// partsOf is how many blocks so many bytes take.
func partsOf(n int) int { return max(1, (n+partBytes-1)/partBytes) }
