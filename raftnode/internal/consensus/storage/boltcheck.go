package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
)

// bbolt maps its file into memory and trusts its content. A missing or corrupt page crashes the
// process, sometimes on one of bbolt's own goroutines, where the panic cannot be recovered. The
// code in this file therefore validates every page in use before bbolt opens the file.
//
// The layout is that of go.etcd.io/bbolt/internal/common, format 2:
//
//	page     id u64 │ flags u16 │ count u16 │ overflow u32 │ elements │ keys and values
//	meta     magic u32 │ version u32 │ page size u32 │ flags u32 │ root u64 │ sequence u64 │ freelist u64 │ pages u64 │ tx u64 │ FNV-1a u64
//	branch   pos u32 │ key bytes u32 │ page u64
//	leaf     flags u32 │ pos u32 │ key bytes u32 │ value bytes u32
//	bucket   root u64 │ sequence u64 │ an inline page if root is 0

const (
	boltPageHeader  = 16
	boltMetaBytes   = 64
	boltElement     = 16
	boltBucketBytes = 16
	boltMagic       = 0xED0CDAED
	boltVersion     = 2
	boltBranch      = 0x01
	boltLeaf        = 0x02
	boltBucketFlag  = 0x01
	// boltPageSizeMin and boltPageSizeMax bound the page size, which bbolt takes from the OS.
	boltPageSizeMin = 512
	boltPageSizeMax = 64 << 10
)

// boltMeta holds the fields of a valid meta page.
type boltMeta struct{ pageSize, root, pages, tx uint64 }

// checkBolt validates a bbolt file and returns the names of its top-level buckets, or nil if the
// file does not exist. It returns a *CorruptError if the file is invalid.
func checkBolt(path string) (buckets []string, err error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	meta, err := readBoltMeta(f)
	if err == nil && uint64(fi.Size()) < meta.pages*meta.pageSize {
		err = fmt.Errorf("truncated: %d bytes, expected at least %d", fi.Size(), meta.pages*meta.pageSize)
	}
	if err != nil {
		return nil, boltError(path, err)
	}
	c := &boltChecker{file: f, meta: meta, seen: map[uint64]bool{}, buckets: []string{}}
	if err := c.page(meta.root, keyRange{}); err != nil {
		return nil, boltError(path, err)
	}
	return c.buckets, nil
}

// boltError converts a validation failure to a *CorruptError. An I/O error is not reported as
// corruption, because it may be transient.
func boltError(path string, err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("check %s: %w", path, err)
	}
	return &CorruptError{Path: path, What: err.Error()}
}

// readBoltMeta returns the newer of the two meta pages, and requires both to be valid. Each fits in
// one sector, so a crash cannot leave one half written. Falling back to the older page, as bbolt
// does, would lose the last acknowledged write.
func readBoltMeta(r io.ReaderAt) (boltMeta, error) {
	a, err := boltMetaAt(r, 0)
	if err != nil {
		return a, fmt.Errorf("meta page 0: %w", err)
	}
	b, err := boltMetaAt(r, int64(a.pageSize))
	if err != nil {
		return b, fmt.Errorf("meta page 1: %w", err)
	}
	if b.pageSize != a.pageSize {
		return a, fmt.Errorf("meta pages disagree on the page size: %d and %d bytes", a.pageSize, b.pageSize)
	}
	if b.tx > a.tx {
		return b, nil
	}
	return a, nil
}

func boltMetaAt(r io.ReaderAt, at int64) (m boltMeta, err error) {
	var b [boltMetaBytes]byte
	if _, err := r.ReadAt(b[:], at+boltPageHeader); errors.Is(err, io.EOF) {
		return m, errors.New("page is missing")
	} else if err != nil {
		return m, err
	}
	le := binary.LittleEndian
	sum := fnv.New64a()
	_, _ = sum.Write(b[:56])
	switch m = (boltMeta{uint64(le.Uint32(b[8:])), le.Uint64(b[16:]), le.Uint64(b[40:]), le.Uint64(b[48:])}); {
	case le.Uint32(b[:]) != boltMagic || le.Uint32(b[4:]) != boltVersion:
		return m, errors.New("wrong bbolt magic number or version")
	case le.Uint64(b[56:]) != sum.Sum64():
		return m, errors.New("checksum mismatch")
	case m.pageSize < boltPageSizeMin || m.pageSize > boltPageSizeMax || m.pages > 1<<40:
		return m, fmt.Errorf("invalid size: %d pages of %d bytes", m.pages, m.pageSize)
	}
	return m, nil
}

// boltChecker walks all pages that are in use.
type boltChecker struct {
	file    io.ReaderAt
	meta    boltMeta
	seen    map[uint64]bool
	buckets []string
	depth   int // bucket nesting depth; zero at the root
}

// keyRange is the half-open range [from, to) of keys allowed in a page. A nil to is unbounded.
type keyRange struct{ from, to []byte }

// page validates a page and its subtree.
func (c *boltChecker) page(id uint64, keys keyRange) error {
	if id < 2 || id >= c.meta.pages {
		return fmt.Errorf("reference to page %d is out of range: the file has %d pages", id, c.meta.pages)
	}
	b := make([]byte, c.meta.pageSize)
	if _, err := c.file.ReadAt(b, int64(id*c.meta.pageSize)); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	le := binary.LittleEndian
	extra := uint64(le.Uint32(b[12:]))
	if le.Uint64(b) != id || id+extra >= c.meta.pages {
		return fmt.Errorf("page %d has an invalid header: id %d, %d overflow pages", id, le.Uint64(b), extra)
	}
	for i := id; i <= id+extra; i++ {
		if c.seen[i] {
			return fmt.Errorf("page %d is referenced twice", i)
		}
		c.seen[i] = true
	}
	if extra > 0 {
		b = make([]byte, (1+extra)*c.meta.pageSize)
		if _, err := c.file.ReadAt(b, int64(id*c.meta.pageSize)); err != nil {
			return fmt.Errorf("page %d: %w", id, err)
		}
	}
	if err := c.elements(b, keys); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

// elements validates the elements of a page.
func (c *boltChecker) elements(b []byte, keys keyRange) error {
	le := binary.LittleEndian
	flags, n := le.Uint16(b[8:]), int(le.Uint16(b[10:]))
	knownType := flags == boltBranch || flags == boltLeaf
	emptyBranch := flags == boltBranch && n == 0
	if !knownType || emptyBranch {
		return fmt.Errorf("invalid page: %d elements, type %x", n, flags)
	}
	if boltPageHeader+n*boltElement > len(b) {
		return fmt.Errorf("%d elements do not fit in %d bytes", n, len(b))
	}
	key := func(i int) ([]byte, []byte, error) {
		at := boltPageHeader + i*boltElement
		e := b[at : at+boltElement]
		pos, keyBytes, valueBytes := uint64(le.Uint32(e)), uint64(le.Uint32(e[4:])), uint64(0)
		if flags == boltLeaf {
			pos, keyBytes, valueBytes = uint64(le.Uint32(e[4:])), uint64(le.Uint32(e[8:])), uint64(le.Uint32(e[12:]))
		}
		begin := uint64(at) + pos
		if begin < uint64(boltPageHeader+n*boltElement) || begin+keyBytes+valueBytes > uint64(len(b)) {
			return nil, nil, fmt.Errorf("element %d is out of bounds: %d bytes at offset %d of %d", i, keyBytes+valueBytes, begin, len(b))
		}
		return b[begin : begin+keyBytes], b[begin+keyBytes : begin+keyBytes+valueBytes], nil
	}
	least := keys.from
	for i := range n {
		k, value, err := key(i)
		if err != nil {
			return err
		}
		order := bytes.Compare(k, least)
		tooLow := order < 0 || (order == 0 && i > 0) // only the first key may equal the start of the range
		if tooLow || (keys.to != nil && bytes.Compare(k, keys.to) >= 0) {
			return fmt.Errorf("the key of element %d is out of order", i)
		}
		least = k
		switch {
		case flags == boltBranch:
			below := keyRange{k, keys.to}
			if i+1 < n {
				if below.to, _, err = key(i + 1); err != nil {
					return err
				}
			}
			err = c.page(le.Uint64(b[boltPageHeader+i*boltElement+8:]), below)
		case le.Uint32(b[boltPageHeader+i*boltElement:])&^boltBucketFlag != 0:
			err = fmt.Errorf("element %d has an unknown type", i)
		case le.Uint32(b[boltPageHeader+i*boltElement:]) == boltBucketFlag:
			err = c.bucket(string(k), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket validates a bucket and its pages.
func (c *boltChecker) bucket(name string, value []byte) error {
	if len(value) < boltBucketBytes {
		return fmt.Errorf("bucket %q is too short: %d bytes", name, len(value))
	}
	if c.depth == 0 {
		c.buckets = append(c.buckets, name)
	}
	c.depth++
	defer func() { c.depth-- }()
	var err error
	if root := binary.LittleEndian.Uint64(value); root != 0 {
		err = c.page(root, keyRange{})
	} else if page := value[boltBucketBytes:]; len(page) < boltPageHeader || binary.LittleEndian.Uint16(page[8:]) != boltLeaf {
		err = errors.New("invalid inline page")
	} else {
		err = c.elements(page, keyRange{})
	}
	if err != nil {
		return fmt.Errorf("bucket %q: %w", name, err)
	}
	return nil
}
