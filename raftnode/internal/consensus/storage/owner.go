package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// dirOwner is the user and group that should own a directory which root is about to fill.
type dirOwner struct {
	uid, gid int
	// existing is the directory, or its nearest existing parent. missing is the path from there to
	// the directory.
	existing, missing string
}

// ownerOf returns the owner of a directory, or of its nearest existing parent.
func ownerOf(path string) dirOwner {
	o := dirOwner{existing: filepath.Clean(path), missing: "."}
	for {
		about, err := os.Stat(o.existing)
		if err == nil {
			stat := about.Sys().(*syscall.Stat_t)
			o.uid, o.gid = int(stat.Uid), int(stat.Gid)
		}
		parent := filepath.Dir(o.existing)
		if err == nil || parent == o.existing {
			return o
		}
		o.existing, o.missing = parent, filepath.Join(filepath.Base(o.existing), o.missing)
	}
}

// takeOver gives the directory's files, and the parents that were missing, to the owner. It does
// nothing unless this process is root's, and the owner is not root.
func (o dirOwner) takeOver() error {
	if os.Geteuid() != 0 || o.uid == 0 {
		return nil
	}
	root, err := os.OpenRoot(o.existing) // the owner's symbolic links must not lead root elsewhere
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), o.missing, func(path string, d fs.DirEntry, err error) error {
		switch {
		case path == lostAndFound:
			return fs.SkipDir
		case err != nil:
			return err
		}
		return root.Lchown(path, o.uid, o.gid)
	})
	for parent := filepath.Dir(o.missing); err == nil && parent != "."; parent = filepath.Dir(parent) {
		err = root.Lchown(parent, o.uid, o.gid)
	}
	if errors.Is(err, syscall.EPERM) { // root is not privileged here, as on NFS with root_squash
		return nil
	}
	return err
}
