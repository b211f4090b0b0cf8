package runrecord

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

const (
	// suffix ends the name of each record. Other files are ignored.
	suffix = ".member"
	// filesMax is how many entries of a directory a scan reads.
	filesMax = 4096
	// predecessorsTimeout limits DeclarePredecessors, to which an old leader never responds.
	predecessorsTimeout = time.Minute
)

// errInUse means that a record's process may be running.
var errInUse = errors.New("the record is in use")

// Dir is a run directory. It is safe for concurrent use.
type Dir struct {
	path string
	boot string
	log  *slog.Logger

	mu     sync.Mutex
	warned map[string]error // the problems of the previous scan, by path
}

// Open returns an error unless path is a writable directory on a supported file system.
func Open(path string, log *slog.Logger) (_ *Dir, err error) {
	d := &Dir{log: log}
	if err := checkDir(path); err != nil {
		return nil, err
	}
	if d.path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	if d.boot, err = bootID(); err != nil {
		return nil, err
	}
	return d, nil
}

// Hold writes r and locks it until the process exits. If that fails, Hold logs a warning.
//
// withdraw deletes the record. That proves nothing to a reader, so it is safe at any time.
func (d *Dir) Hold(r Record) (withdraw func()) {
	withdraw, err := hold(filepath.Join(d.path, rand.Text()+suffix), d.boot, r)
	if err != nil {
		d.log.Warn("cannot write a run record; after a crash, identities will wait for the lease",
			"member", r.Name, "dir", d.path, "error", err)
		return func() {}
	}
	return sync.OnceFunc(withdraw)
}

// DeclarePredecessors calls declare for each earlier incarnation of self whose process has exited,
// and deletes its record if declare returns nil.
func (d *Dir) DeclarePredecessors(ctx context.Context, self Record, declare func(context.Context, placement.Incarnation) error) {
	limited, cancel := context.WithTimeout(ctx, predecessorsTimeout)
	defer cancel()
	for _, r := range d.scan() {
		switch {
		case r.Name != self.Name || r.Agent != self.Agent:
		case r.Cluster != self.Cluster:
			d.warnIgnored(r.path, errors.New("it belongs to another cluster"))
		case r.Incarnation < self.Incarnation:
			if err := declare(limited, r.Incarnation); err == nil {
				_ = os.Remove(r.path) // a reaper may have been faster
			} else if ctx.Err() == nil {
				d.warnIgnored(r.path, err)
			}
		}
	}
}

// deadRecord is the record of a process that has exited.
type deadRecord struct {
	Record
	path string
}

// scan returns the dead records, newest first. It warns of a problem once, for as long as it lasts.
func (d *Dir) scan() (dead []deadRecord) {
	d.mu.Lock()
	defer d.mu.Unlock()
	problems := map[string]error{}
	names, err := d.list()
	if err != nil {
		problems[d.path] = err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		path := filepath.Join(d.path, name)
		switch r, err := proveDead(path, d.boot); {
		case err == nil:
			dead = append(dead, deadRecord{r, path})
		case !errors.Is(err, errInUse) && !errors.Is(err, fs.ErrNotExist):
			problems[path] = err
		}
	}
	for path, err := range problems {
		if d.warned[path] == nil {
			d.warnIgnored(path, err)
		}
	}
	d.warned = problems
	slices.SortFunc(dead, func(a, b deadRecord) int { return cmp.Compare(b.Incarnation, a.Incarnation) })
	return dead
}

// list returns the names in the directory. It may return some together with an error.
func (d *Dir) list() ([]string, error) {
	f, err := os.Open(d.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	names, err := f.Readdirnames(filesMax + 1)
	switch {
	case errors.Is(err, io.EOF):
		return nil, nil
	case len(names) > filesMax:
		return names[:filesMax], fmt.Errorf("only the first %d files of the directory are read", filesMax)
	}
	return names, err
}

func (d *Dir) warnIgnored(path string, why error) {
	d.log.Warn("ignoring a run record", "path", path, "error", why)
}
