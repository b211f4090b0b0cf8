package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// A data directory is accepted if its parent does not support a sync, but not if the disk fails.
func TestMakeDir_ParentSyncErrors(t *testing.T) {
	for errno, tolerated := range map[unix.Errno]bool{
		unix.EACCES: true, unix.EPERM: true, unix.EINVAL: true, unix.EROFS: true, unix.ENOTSUP: true, unix.ENOSYS: true,
		unix.EIO: false, unix.ENOSPC: false,
	} {
		for _, name := range []string{".", "new", "new/below/new"} {
			err := makeDir(filepath.Join(t.TempDir(), name), func(path string) error {
				return &fs.PathError{Op: "sync", Path: path, Err: errno}
			})
			if tolerated && err != nil || !tolerated && !errors.Is(err, errno) {
				t.Errorf("%s, %v: got %v, want tolerated = %t", name, errno, err, tolerated)
			}
		}
	}
}

// The directory that holds the data directory's entry is synced, however the path is written.
func TestMakeDir_SyncsParent(t *testing.T) {
	for path, parents := range map[string][]string{
		"old/data":  {"old"},
		"old/data/": {"old"},
		"link":      {"old"},
		".":         {".."},
		"new/data/": {".", "new"},
	} {
		t.Run(path, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := errors.Join(os.MkdirAll("old/data", 0o700), os.Symlink("old/data", "link")); err != nil {
				t.Fatal(err)
			}
			var synced []fs.FileInfo
			err := makeDir(path, func(path string) error {
				fi, err := os.Stat(path)
				synced = append(synced, fi)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, parent := range parents {
				want, err := os.Stat(parent)
				if err != nil || !slices.ContainsFunc(synced, func(fi fs.FileInfo) bool { return os.SameFile(fi, want) }) {
					t.Errorf("%s was not synced (%v)", parent, err)
				}
			}
		})
	}
}

// A server and a restore accept the same parents. Modes do not restrict root, so the system tests
// of cmd/berth repeat this as another user.
func TestDataDir_ParentModes(t *testing.T) {
	for name, tt := range map[string]struct {
		mode   fs.FileMode
		exists bool
	}{
		"read-only":                {0o500, true},
		"unlistable":               {0o300, true},
		"unlistable and read-only": {0o100, true},
		"unlistable, new":          {0o300, false},
	} {
		for user, use := range map[string]func(path string) error{
			"server": func(path string) error {
				d, err := OpenDir(path)
				if err != nil {
					return err
				}
				return errors.Join(d.SaveIdentity(Identity{Server: "s1", Incarnation: "i"}), d.Close())
			},
			"restore": func(path string) error {
				return Restore(path, Identity{Server: "s1", Incarnation: "i"}, restoredView(), Progress{})
			},
		} {
			t.Run(name+"/"+user, func(t *testing.T) {
				parent := t.TempDir()
				path := filepath.Join(parent, "data")
				if tt.exists {
					if err := os.Mkdir(path, 0o700); err != nil {
						t.Fatal(err)
					}
				}
				if err := os.Chmod(parent, tt.mode); err != nil {
					t.Fatal(err)
				}
				defer func() { _ = os.Chmod(parent, 0o700) }()
				if err := use(path); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
