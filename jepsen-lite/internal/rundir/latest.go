package rundir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

const (
	latestLink = "latest"
	// timeLayout starts the name of a run directory, so that names sort by time.
	timeLayout = "20060102T150405Z"
)

// runName matches the name of a run directory.
var runName = regexp.MustCompile(`^\d{8}T\d{6}Z-seed\d+(-\d+)?$`)

// split returns the root of the run, and the path of the run directory within the root.
func (d Dir) split() (root, run string) {
	scenario := filepath.Dir(d.path)
	return filepath.Dir(scenario), filepath.Join(filepath.Base(scenario), filepath.Base(d.path))
}

// MarkLatest points the link ROOT/latest to the run.
func (d Dir) MarkLatest() error { return link(d.split()) }

// link atomically points root/latest to a run.
func link(root, run string) error {
	tmp := filepath.Join(root, fmt.Sprintf(".latest-%d", os.Getpid()))
	if err := os.Symlink(run, tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, filepath.Join(root, latestLink)); err != nil {
		return errors.Join(err, os.Remove(tmp))
	}
	return nil
}

// unmarkLatest moves the link away from the run, if it points there: to the newest other run. If
// there is none, it removes the link.
func (d Dir) unmarkLatest() error {
	root, run := d.split()
	latest := filepath.Join(root, latestLink)
	if to, err := os.Readlink(latest); err != nil || to != run {
		return nil
	}
	// On a full disk the new link may fail. A missing link is better than a dangling one.
	if other := newestRun(root, run); other != "" && link(root, other) == nil {
		return nil
	}
	return removeIfExists(latest)
}

// newestRun returns the run in root that started last, other than except, or "" if there is none.
// Names have only seconds, so the time of modification breaks a tie.
func newestRun(root, except string) (newest string) {
	var started string
	var modified time.Time
	paths, _ := fs.Glob(os.DirFS(root), "*/*") // the pattern is valid
	for _, path := range paths {
		name := filepath.Base(path)
		if path == except || !runName.MatchString(name) {
			continue
		}
		fi, err := os.Stat(filepath.Join(root, path))
		if err != nil {
			continue
		}
		at := name[:len(timeLayout)]
		isNewer := at > started || (at == started && fi.ModTime().After(modified))
		if isNewer {
			newest, started, modified = path, at, fi.ModTime()
		}
	}
	return newest
}
