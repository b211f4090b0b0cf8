package backupdir

import (
	"cmp"
	"os"
	"slices"

	"github.com/berth/berth/cmd/internal/compressed"
	"github.com/berth/berth/placement/certid"
	"github.com/berth/berth/snapshot"
)

// RevokedAfter returns the revoked certificates of the latest snapshot in d that it can read, and its path. It
// returns nothing unless that snapshot is later than the state after.
func (d Dir) RevokedAfter(after snapshot.Header) (revoked []certid.ID, path string) {
	for _, f := range d.laterThan(after) {
		if revoked, err := readRevoked(f.path); err == nil {
			return revoked, f.path
		}
	}
	return nil, ""
}

// LeaseAfter returns the [snapshot.Header.LongestLease] of the latest snapshot in d that has the seed of the
// state after, and its path. It returns nothing unless that snapshot is later than that state.
func (d Dir) LeaseAfter(after snapshot.Header) (lease uint64, path string) {
	for _, f := range d.laterThan(after) {
		if f.header.Seed == after.Seed {
			return f.header.LongestLease, f.path
		}
	}
	return 0, ""
}

type laterFile struct {
	path   string
	header snapshot.Header
}

// laterThan returns the snapshots in d that are later than a state, the latest first. It skips unreadable headers.
func (d Dir) laterThan(state snapshot.Header) (files []laterFile) {
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		if name := e.Name(); snapshotName.MatchString(name) && isRegular(d.path(name)) {
			if h, err := d.header(name); err == nil && compareHeaders(h, state) > 0 {
				files = append(files, laterFile{d.path(name), h})
			}
		}
	}
	slices.SortFunc(files, func(a, b laterFile) int { return compareHeaders(b.header, a.header) })
	return files
}

func compareHeaders(a, b snapshot.Header) int {
	return cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Index, b.Index))
}

func readRevoked(path string) ([]certid.ID, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	content, err := compressed.NewReader(f)
	if err != nil {
		return nil, err
	}
	defer func() { _ = content.Close() }()
	return snapshot.DecodeRevoked(content)
}
