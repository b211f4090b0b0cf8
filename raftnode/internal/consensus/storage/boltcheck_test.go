package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"
)

// complexBolt creates a bbolt file with branch pages, overflow pages, nested buckets and free pages.
func complexBolt(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "bolt.db")
	db, err := bbolt.Open(path, 0o600, boltOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"large", "small", "empty"} {
			b, err := tx.CreateBucket([]byte(name))
			if err != nil {
				return err
			}
			for i := range map[string]int{"large": 400, "small": 2}[name] {
				if err := b.Put(binary.BigEndian.AppendUint64(nil, uint64(i)), bytes.Repeat([]byte{1}, 40+i%50*200)); err != nil {
					return err
				}
			}
			if _, err := b.CreateBucket([]byte("within")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("large"))
		for i := range 100 {
			if err := b.Delete(binary.BigEndian.AppendUint64(nil, uint64(i))); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// An I/O error is returned as such, not as corruption.
func TestCheckBolt_ReturnsIOError(t *testing.T) {
	var c *CorruptError
	if _, err := checkBolt(t.TempDir()); !errors.Is(err, syscall.EISDIR) || errors.As(err, &c) {
		t.Errorf("checkBolt of a directory = %v, want EISDIR and no CorruptError", err)
	}
}

func TestCheckBolt_ListsBuckets(t *testing.T) {
	buckets, err := checkBolt(complexBolt(t))
	slices.Sort(buckets)
	if err != nil || !slices.Equal(buckets, []string{"empty", "large", "small"}) {
		t.Errorf("checkBolt = %q, %v; want empty, large and small", buckets, err)
	}
	if buckets, err := checkBolt(filepath.Join(t.TempDir(), "nothing")); buckets != nil || err != nil {
		t.Errorf("checkBolt of a missing file = %q, %v; want nil, nil", buckets, err)
	}
}

// bbolt must be able to open and read every file that passes the check, because it has assertions
// on its own goroutines that cannot be recovered from.
func TestCheckBolt_FlippedBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	path := complexBolt(t)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	for at := 0; at < len(whole); at += page {
		n := int(binary.LittleEndian.Uint16(whole[at+10:]))
		// The header, and the first, middle and last elements.
		places := []int{0, 4, 8, 9, 10, 11, 12, 15}
		for _, i := range []int{0, n / 2, n - 1} {
			for b := range 16 {
				places = append(places, 16+16*max(0, i)+b)
			}
		}
		for _, p := range places {
			if at+p >= len(whole) || (at/page*7+p)%97 != 0 && at > 2*page { // only a sample, for speed
				continue
			}
			tryBolt(t, path, int64(at+p), whole[at+p], fmt.Sprintf("byte %d of page %d", p, at/page))
		}
	}
}

// tryBolt opens the file after corrupting the byte at the given offset, whose original value is x.
func tryBolt(t *testing.T, path string, at int64, x byte, what string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{x ^ 0x41}, at); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = f.WriteAt([]byte{x}, at) }()
	var corrupt *CorruptError
	if _, err := checkBolt(path); err != nil {
		if !errors.As(err, &corrupt) {
			t.Errorf("%s: %v, want a CorruptError", what, err)
		}
		return
	}
	db, err := openBolt(path, "large", func() (*bbolt.DB, error) { return bbolt.Open(path, 0o600, boltOptions()) })
	if err != nil {
		t.Errorf("%s: the check passed, but bbolt fails to open the file: %v", what, err)
		return
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error { return nil })
		})
	})
	if err != nil {
		t.Errorf("%s: read: %v", what, err)
	}
}

// If the newer meta page is corrupt, bbolt falls back to the older one and loses the last commit.
func TestCheckBolt_RejectsCorruptMetaPage(t *testing.T) {
	path := complexBolt(t)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, meta := range []int{0, os.Getpagesize()} {
		for at := meta + 16; at < meta+16+boltMetaBytes; at++ {
			damaged := bytes.Clone(whole[:2*os.Getpagesize()])
			damaged[at] ^= 1
			if _, err := readBoltMeta(bytes.NewReader(damaged)); err == nil {
				t.Errorf("flipped byte %d was accepted, want an error", at)
			}
		}
	}
}

// A flipped byte in the vote file is either detected or does not affect the values read.
func TestVoteStore_FlippedByte(t *testing.T) {
	path := filepath.Join(t.TempDir(), voteFile)
	s, err := openVoteStore(path, testGuard(t))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(s.SetUint64([]byte("CurrentTerm"), 7), s.SetUint64([]byte(voteTerm), 7), s.Set([]byte(voteCand), []byte("s2")), s.Close())
	if err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for at, x := range whole {
		if x == 0 {
			continue
		}
		n++
		if n%3 != 0 { // only a sample, for speed
			continue
		}
		damaged := bytes.Clone(whole)
		damaged[at] ^= 1
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := openVoteStore(path, testGuard(t))
		if err != nil {
			if _, ok := errors.AsType[*CorruptError](err); !ok {
				t.Errorf("byte %d: %v, want a CorruptError", at, err)
			}
			continue
		}
		current, err1 := s.GetUint64([]byte("CurrentTerm"))
		term, err2 := s.GetUint64([]byte(voteTerm))
		cand, err3 := s.Get([]byte(voteCand))
		if err := errors.Join(err1, err2, err3); err != nil || current != 7 || term != 7 || string(cand) != "s2" {
			t.Errorf("flipped byte %d: got term %d and a vote in %d for %q, %v; want 7, 7 and s2", at, current, term, cand, err)
		}
		_ = s.Close()
	}
}

// Files that were being created during a power loss were never used, and are recreated.
func TestStores_RecreatesUnfinishedFiles(t *testing.T) {
	path := t.TempDir()
	for _, name := range []string{logFile, voteFile} {
		if err := os.WriteFile(filepath.Join(path, name), make([]byte, 100), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, stores := open(t, path, testIdentity)
	_ = errors.Join(stores.Close(), d.Close())
}

// A file with another store's bucket is not treated as an empty store.
func TestStores_RejectsSwappedFiles(t *testing.T) {
	path := filled(t, 3)
	log, vote, other := filepath.Join(path, logFile), filepath.Join(path, voteFile), filepath.Join(path, "other")
	if err := errors.Join(os.Rename(log, other), os.Rename(vote, log), os.Rename(other, vote)); err != nil {
		t.Fatal(err)
	}
	var corrupt *CorruptError
	if err := reopen(path); !errors.As(err, &corrupt) {
		t.Errorf("reopen: %v, want a CorruptError", err)
	}
}

func TestIdentity_RejectsFlippedByte(t *testing.T) {
	path := filled(t, 1)
	file := filepath.Join(path, identityFile)
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for at := range whole {
		for _, bit := range []byte{1, 0x20} {
			whole[at] ^= bit
			if err := os.WriteFile(file, whole, 0o600); err != nil {
				t.Fatal(err)
			}
			whole[at] ^= bit
			if err := reopen(path); err == nil {
				t.Errorf("flipped byte %d was accepted, want an error", at)
			}
		}
	}
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := reopen(path); err != nil {
		t.Errorf("reopening with the intact file: %v", err)
	}
}
