package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/internal/testing/longtest"
)

// volatileFile simulates a file on a disk that can lose power. Each unsynced sector independently
// survives or is lost.
type volatileFile struct {
	mu       sync.Mutex
	durable  []byte
	written  []byte
	dirty    [][2]int // ranges that were written but not synced
	syncs    int
	onSync   func() // called before each sync
	writeErr error  // returned by writes
	err      error  // returned by syncs, which then persist nothing
}

func newVolatile() *volatileFile {
	return &volatileFile{durable: make([]byte, journalBlocks*blockBytes), written: make([]byte, journalBlocks*blockBytes)}
}

func (v *volatileFile) ReadAt(b []byte, at int64) (int, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return copy(b, v.written[at:]), nil
}

func (v *volatileFile) WriteAt(b []byte, at int64) (int, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.writeErr != nil {
		return 0, v.writeErr
	}
	v.dirty = append(v.dirty, [2]int{int(at), int(at) + len(b)})
	return copy(v.written[at:], b), nil
}

func (v *volatileFile) Sync() error {
	v.syncs++
	if v.onSync != nil {
		v.onSync()
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil {
		return v.err
	}
	for _, d := range v.dirty {
		copy(v.durable[d[0]:d[1]], v.written[d[0]:])
	}
	v.dirty = nil
	return nil
}

func (v *volatileFile) Close() error { return nil }

// lose returns the file as it could be after a power loss now.
func (v *volatileFile) lose(r *rand.Rand) *volatileFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	after := &volatileFile{durable: slices.Clone(v.durable)}
	all := r.IntN(4) == 0
	for _, d := range v.dirty {
		for at := d[0]; at < d[1]; at += 512 {
			if all || r.IntN(2) == 0 {
				copy(after.durable[at:at+512], v.written[at:])
			}
		}
	}
	after.written = slices.Clone(after.durable)
	return after
}

// backingStore is an in-memory store for the journal to flush to. Its writes are atomic.
type backingStore struct {
	mu   sync.Mutex
	logs []raft.Log
}

func (s *backingStore) clone() *backingStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &backingStore{logs: slices.Clone(s.logs)}
}

func (s *backingStore) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.logs) == 0 {
		return 0, nil
	}
	return s.logs[0].Index, nil
}

func (s *backingStore) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.logs) == 0 {
		return 0, nil
	}
	return s.logs[len(s.logs)-1].Index, nil
}

func (s *backingStore) GetLog(index uint64, log *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.logs {
		if l.Index == index {
			*log = l
			return nil
		}
	}
	return raft.ErrLogNotFound
}

func (s *backingStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

func (s *backingStore) StoreLogs(logs []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		if n := len(s.logs); n > 0 && s.logs[n-1].Index+1 != l.Index {
			return fmt.Errorf("entry %d does not follow %d", l.Index, s.logs[n-1].Index)
		}
		s.logs = append(s.logs, *l)
	}
	return nil
}

func (s *backingStore) DeleteRange(first, last uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs = without(s.logs, first, last)
	return nil
}

func without(logs []raft.Log, first, last uint64) []raft.Log {
	return slices.DeleteFunc(slices.Clone(logs), func(l raft.Log) bool { return first <= l.Index && l.Index <= last })
}

// contents returns all entries of a log.
func contents(t *testing.T, s raft.LogStore) (logs []raft.Log) {
	t.Helper()
	first, err := s.FirstIndex()
	last, err2 := s.LastIndex()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	for i := first; i <= last && i != 0; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
		}
		logs = append(logs, l)
	}
	return logs
}

func sameLogs(a, b []raft.Log) bool {
	return slices.EqualFunc(a, b, func(x, y raft.Log) bool {
		return x.Index == y.Index && x.Term == y.Term && x.Type == y.Type && bytes.Equal(x.Data, y.Data) && bytes.Equal(x.Extensions, y.Extensions) && x.AppendedAt.Equal(y.AppendedAt)
	})
}

// After a power loss at any point, appended entries are present, deleted entries are absent, and an
// operation in progress is applied completely or not at all. The same holds for another power loss
// right after the restart.
func TestJournal_PowerLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(longtest.Rounds(100, 5)) {
			r := rand.New(rand.NewPCG(seed, 1))
			file, store, model := newVolatile(), &backingStore{}, []raft.Log(nil)
			next, term := uint64(1), uint64(1)
			for range 3 { // restarts
				j, err := newJournal("journal", file, store, testGuard(t), false)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if got := contents(t, j); !sameLogs(got, model) {
					t.Fatalf("seed %d: %d entries, want %d", seed, len(got), len(model))
				}
				var lostFile *volatileFile
				var lostStore *backingStore
				file.syncs = 0
				at := 1 + r.IntN(150)
				file.onSync = func() {
					if file.syncs == at {
						lostFile, lostStore = file.lose(r), store.clone()
					}
				}
				before := model
				for lostFile == nil {
					before = model
					switch n := r.IntN(40); {
					case n == 0 && len(model) > 0: // a new leader overwrites a suffix
						from := model[r.IntN(len(model))].Index
						if err := j.DeleteRange(from, model[len(model)-1].Index); err != nil {
							t.Fatal(err)
						}
						model, next, term = without(model, from, next), from, term+1
					case n == 1 && len(model) > 1: // compaction after a snapshot
						to := model[r.IntN(len(model)-1)].Index
						if err := j.DeleteRange(model[0].Index, to); err != nil {
							t.Fatal(err)
						}
						model = without(model, 0, to)
					case n == 2 && len(model) > 0: // an installed snapshot replaces the log
						if err := j.DeleteRange(model[0].Index, model[len(model)-1].Index); err != nil {
							t.Fatal(err)
						}
						model, next = nil, next+r.Uint64N(10)
					case n < 6:
						time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond)
					default:
						var logs []*raft.Log
						size := []int{10, 300, 5000, 40_000, 300_000}[r.IntN(30)%5*r.IntN(2)]
						for range 1 + r.IntN(5) {
							l := raft.Log{Index: next, Term: term, Type: raft.LogType(r.IntN(3)), Data: bytes.Repeat([]byte{byte(next)}, r.IntN(size)), AppendedAt: time.Now()}
							logs, next = append(logs, &l), next+1
						}
						if err := j.StoreLogs(logs); err != nil {
							t.Fatal(err)
						}
						model = slices.Clone(model)
						for _, l := range logs {
							model = append(model, *l)
						}
					}
				}
				file.onSync = nil
				if err := j.Close(); err != nil {
					t.Fatal(err)
				}
				if got := contents(t, store); !sameLogs(got, model) {
					t.Fatalf("seed %d: the store has %d entries after Close, want %d", seed, len(got), len(model))
				}
				reopened, err := newJournal("journal", lostFile, lostStore, testGuard(t), true)
				if err != nil {
					t.Fatalf("seed %d: opening after a power loss: %v", seed, err)
				}
				got := contents(t, reopened)
				if !sameLogs(got, before) && !sameLogs(got, model) {
					t.Fatalf("seed %d: got %d entries after a power loss, want %d or %d", seed, len(got), len(before), len(model))
				}
				file, store, model = lostFile, lostStore, got
				next = 1
				if len(got) > 0 {
					next = got[len(got)-1].Index + 1
				} else if n := len(before); n > 0 {
					next = before[n-1].Index + 1
				}
				term++
			}
		}
	})
}

// Corrupting any one block never loses entries silently.
func TestJournal_CorruptBlock(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		file, store := newVolatile(), &backingStore{}
		j, err := newJournal("journal", file, store, testGuard(t), false)
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(20) {
			if err := j.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte{1}, int(i)*700)}); err != nil {
				t.Fatal(err)
			}
		}
		want := contents(t, j)
		for at := range j.nextBlock {
			damaged := &volatileFile{written: slices.Clone(file.written)}
			clear(damaged.written[at*blockBytes : (at+1)*blockBytes])
			reopened, err := newJournal("journal", damaged, &backingStore{}, testGuard(t), true)
			if err != nil {
				t.Fatalf("block %d: %v", at, err)
			}
			if !sameLogs(contents(t, reopened), want) {
				t.Errorf("without block %d: the entries differ, want all of them", at)
			}
			clear(damaged.written[(at+1)%journalBlocks*blockBytes : (at+2)%journalBlocks*blockBytes])
			var corrupt *CorruptError
			if reopened, err = newJournal("journal", damaged, &backingStore{}, testGuard(t), true); err == nil && !sameLogs(contents(t, reopened), want[:19]) && !sameLogs(contents(t, reopened), want) {
				t.Errorf("without block %d and the next: got %d entries, want 19 or 20", at, len(contents(t, reopened)))
			} else if err != nil && !errors.As(err, &corrupt) {
				t.Errorf("without block %d and the next: got %v, want a CorruptError", at, err)
			}
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// An incomplete record followed by a larger incomplete record does not prevent recovery, because
// they only overwrite blocks that are no longer needed.
func TestJournal_TwoTornRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(longtest.Rounds(50, 5)) {
			r := rand.New(rand.NewPCG(seed, 7))
			file, store, next := newVolatile(), &backingStore{}, uint64(1)
			open := func() *journal {
				j, err := newJournal("journal", file, store, testGuard(t), false)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if n := len(contents(t, j)); n < 19 && next > 19 {
					t.Fatalf("seed %d: got %d entries, want at least 19", seed, n)
				} else if next > 19 {
					next = uint64(n) + 1
				}
				return j
			}
			add := func(j *journal, parts int) {
				if err := j.StoreLog(&raft.Log{Index: next, Term: 1, Data: bytes.Repeat([]byte{byte(parts)}, parts*partBytes-100)}); err != nil {
					t.Fatal(err)
				}
				next++
			}
			j := open()
			for range 19 {
				add(j, journalBlocks/50)
			}
			time.Sleep(time.Second) // everything is flushed
			for _, parts := range []int{partsMax / 2, partsMax - 1} {
				var lostFile *volatileFile
				var lostStore *backingStore
				file.onSync = func() {
					if lostFile == nil {
						lostFile, lostStore = file.lose(r), store.clone()
					}
				}
				add(j, parts)
				file.onSync = nil
				if err := j.Close(); err != nil {
					t.Fatal(err)
				}
				file, store = lostFile, lostStore
				j = open()
			}
			if err := j.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// slowBackingStore is as slow as bbolt on a disk that takes one second per sync.
type slowBackingStore struct{ *backingStore }

func (s slowBackingStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(2 * time.Second)
	return s.backingStore.StoreLogs(logs)
}

func (s slowBackingStore) DeleteRange(first, last uint64) error {
	time.Sleep(2 * time.Second)
	return s.backingStore.DeleteRange(first, last)
}

// Time spent waiting for a flush does not count toward a write's stall timeout, so a slow disk does
// not stop the server.
func TestJournal_SlowDiskIsNotFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guard := NewGuard(5*time.Second, func(err error) { t.Errorf("the guard stopped the server: %v", err) })
		file := newVolatile()
		file.onSync = func() { time.Sleep(time.Second) }
		j, err := newJournal("journal", file, slowBackingStore{&backingStore{}}, guard, false)
		if err != nil {
			t.Fatal(err)
		}
		l := NewLog(j, j.Close, "log", guard)
		l.journal = j
		index := uint64(0)
		add := func(n int) {
			index++
			if err := l.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, n)}); err != nil {
				t.Fatal(err)
			}
		}
		for range 10 { // more than fits in the ring
			add((partsMax - 1) * partBytes)
		}
		add(1)
		add(1)
		if err := l.DeleteRange(index, index); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// unreadableFile is a file in which some blocks cannot be read.
type unreadableFile struct {
	*volatileFile
	blocks []int
}

func (u unreadableFile) ReadAt(b []byte, at int64) (int, error) {
	for _, x := range u.blocks {
		if first := int64(x) * blockBytes; at < first+blockBytes && first < at+int64(len(b)) {
			return 0, syscall.EIO
		}
	}
	return u.volatileFile.ReadAt(b, at)
}

func TestJournal_UnreadableBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := newVolatile()
		j, err := newJournal("journal", file, &backingStore{}, testGuard(t), false)
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(3) {
			if err := j.StoreLog(&raft.Log{Index: i + 1, Term: 1}); err != nil {
				t.Fatal(err)
			}
		}
		for at := range 12 {
			reopened, err := newJournal("journal", unreadableFile{file, []int{at}}, &backingStore{}, testGuard(t), true)
			if err != nil {
				t.Fatalf("without block %d: %v", at, err)
			}
			if n := len(contents(t, reopened)); n != 3 {
				t.Errorf("without block %d: got %d entries, want 3", at, n)
			}
		}
		if _, err := newJournal("journal", unreadableFile{file, []int{4, 5}}, &backingStore{}, testGuard(t), true); !errors.Is(err, syscall.EIO) {
			t.Errorf("without two blocks: got %v, want EIO", err)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// failingBackingStore rejects all appends once fails is set.
type failingBackingStore struct {
	*backingStore
	fails atomic.Bool // atomic, because the flush goroutine uses the store
}

func (s *failingBackingStore) StoreLogs(l []*raft.Log) error {
	if s.fails.Load() {
		return syscall.EIO
	}
	return s.backingStore.StoreLogs(l)
}

// If the disk fails at any stage of an append, the entry is not acknowledged and the server stops.
func TestJournal_DiskErrorFailsAppend(t *testing.T) {
	for name, fail := range map[string]func(*volatileFile, *failingBackingStore){
		"write": func(f *volatileFile, _ *failingBackingStore) { f.writeErr = syscall.ENOSPC },
		"sync":  func(f *volatileFile, _ *failingBackingStore) { f.err = syscall.EIO },
		"move":  func(_ *volatileFile, s *failingBackingStore) { s.fails.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var stopped error
				guard := NewGuard(time.Minute, func(err error) { stopped = err })
				file, store := newVolatile(), &failingBackingStore{backingStore: &backingStore{}}
				j, err := newJournal("journal", file, store, guard, false)
				if err != nil {
					t.Fatal(err)
				}
				l := NewLog(j, j.Close, "log", guard)
				l.journal = j
				if err := l.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
					t.Fatal(err)
				}
				fail(file, store)
				if name == "move" {
					time.Sleep(2 * flushDelay)
				}
				if err := l.StoreLog(&raft.Log{Index: 2, Term: 1}); err == nil || stopped == nil {
					t.Errorf("StoreLog = %v and stop = %v, want errors for both", err, stopped)
				}
				if last, err := l.LastIndex(); last != 1 || err != nil {
					t.Errorf("LastIndex = %d, %v; want 1", last, err)
				}
				_ = l.Close()
			})
		})
	}
}
