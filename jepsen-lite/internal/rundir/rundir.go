// Package rundir creates the directory that a fault test run leaves, and defines its layout.
//
//	ROOT/latest                  a link to the run that started last
//	ROOT/SCENARIO/TIME-seedN/    one run
//	    run.json                 the history's first event, indented for reading
//	    history.jsonl            the history (package history)
//	    faults.jsonl             only the fault events of the history
//	    results.json             the verdict of each checker (package check)
//	    report.html              the report (package report)
//	    export.berth             the saved state that the run restored, if any
//	    order-N.html             the visualization of a linearizability violation
//	    output.txt               the output of a simulator run
//	    servers/NAME/            stdout.log, the committed log in log.jsonl, and the data
//	                             directory if the run failed
//	    members/NAME/            stdout.log, and one history-N.jsonl for each start
//
// Other packages get these paths from a [Dir]. A run directory is never overwritten: runs of the
// same scenario and seed that start in the same second get a numeric suffix.
package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Dir is the directory of one run.
type Dir struct {
	path    string
	created string // the outermost parent directory that Prepare created, if any
}

// ErrNoRun means that a directory contains no history.
var ErrNoRun = errors.New("not a run directory: it has no history.jsonl")

// collisionsMax limits the runs of one scenario and seed that start in the same second.
const collisionsMax = 1000

// Create creates the directory for a run under root, and points root/latest to it. On error it
// leaves nothing behind.
func Create(root, scenario string, seed uint64, started time.Time) (Dir, error) {
	d, err := Prepare(root, scenario, seed, started)
	if err != nil {
		return d, err
	}
	if err := d.MarkLatest(); err != nil {
		return d, errors.Join(err, d.Remove())
	}
	return d, nil
}

// Prepare is like [Create], but does not change root/latest. It is for a run that may turn out to
// be impossible; call [Dir.MarkLatest] when the run starts.
func Prepare(root, scenario string, seed uint64, started time.Time) (_ Dir, err error) {
	if err := checkName(scenario); err != nil {
		return Dir{}, fmt.Errorf("scenario: %w", err)
	}
	scenarioDir := filepath.Join(root, scenario)
	d := Dir{created: outermostMissing(scenarioDir)}
	defer func() {
		if err != nil {
			err = errors.Join(err, removeEmptyDirs(scenarioDir, d.created))
		}
	}()
	if err := os.MkdirAll(scenarioDir, 0o755); err != nil {
		return d, err
	}
	name := fmt.Sprintf("%s-seed%d", started.UTC().Format(timeLayout), seed)
	for n := 1; ; n++ {
		in := filepath.Join(scenario, name)
		if n > 1 {
			in = fmt.Sprintf("%s-%d", in, n)
		}
		err := os.Mkdir(filepath.Join(root, in), 0o755)
		if errors.Is(err, fs.ErrExist) && n < collisionsMax {
			continue
		}
		if err != nil {
			return d, err
		}
		d.path = filepath.Join(root, in)
		return d, nil
	}
}

// outermostMissing returns the outermost directory on path that does not exist, or "" if path
// exists.
func outermostMissing(path string) string {
	found := ""
	for ; ; path = filepath.Dir(path) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return found
		}
		found = path
	}
}

// Remove removes the run directory, and any empty parents that were created for it. If ROOT/latest
// points to the run, it then points to the newest other run.
func (d Dir) Remove() error {
	if err := d.unmarkLatest(); err != nil {
		return err
	}
	if err := os.RemoveAll(d.path); err != nil {
		return err
	}
	return removeEmptyDirs(filepath.Dir(d.path), d.created)
}

// removeEmptyDirs removes path and its parents, up to and including created, while they are empty.
func removeEmptyDirs(path, created string) error {
	for ; created != ""; path = filepath.Dir(path) {
		list, err := os.ReadDir(path)
		unreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
		if unreadable || len(list) > 0 {
			return err // nil if the directory is in use
		}
		if err := removeIfExists(path); err != nil || path == created {
			return err
		}
	}
	return nil
}

// Open returns the run directory at path. It returns [ErrNoRun] if the directory has no history.
func Open(path string) (Dir, error) {
	d := Dir{path: path}
	fi, err := os.Stat(d.History())
	notAFile := err == nil && !fi.Mode().IsRegular()
	if errors.Is(err, fs.ErrNotExist) || notAFile {
		return d, fmt.Errorf("%s: %w", path, ErrNoRun)
	}
	return d, err
}

// Path returns the path of the directory.
func (d Dir) Path() string { return d.path }

// Glob returns the paths in the directory that match pattern, in the syntax of [path.Match]. The
// directory's own path is not treated as a pattern.
func (d Dir) Glob(pattern string) ([]string, error) {
	list, err := fs.Glob(os.DirFS(d.path), pattern)
	for i := range list {
		list[i] = filepath.Join(d.path, filepath.FromSlash(list[i]))
	}
	return list, err
}

// Run returns the path of the run's description.
func (d Dir) Run() string { return filepath.Join(d.path, "run.json") }

// History returns the path of the history.
func (d Dir) History() string { return filepath.Join(d.path, "history.jsonl") }

// Faults returns the path of the fault events.
func (d Dir) Faults() string { return filepath.Join(d.path, "faults.jsonl") }

// Results returns the path of the checkers' results.
func (d Dir) Results() string { return filepath.Join(d.path, "results.json") }

// Report returns the path of the HTML report.
func (d Dir) Report() string { return filepath.Join(d.path, "report.html") }

// Order returns the path of the nth linearizability visualization, starting at 1.
func (d Dir) Order(n int) string { return filepath.Join(d.path, fmt.Sprintf("order-%d.html", n)) }

// Output returns the path of a simulator run's output.
func (d Dir) Output() string { return filepath.Join(d.path, "output.txt") }

// Export returns the path of the saved state that the run restored.
func (d Dir) Export() string { return filepath.Join(d.path, "export.berth") }

// Servers returns the path of the parent of the servers' directories.
func (d Dir) Servers() string { return filepath.Join(d.path, "servers") }

// Log returns the path of a server's log, in the format of package replay.
func (d Dir) Log(server string) string { return filepath.Join(d.Servers(), server, "log.jsonl") }

// Server creates the directory for a server and returns its path.
func (d Dir) Server(name string) (string, error) { return d.mkdir("servers", name) }

// Member creates the directory for a member and returns its path.
func (d Dir) Member(name string) (string, error) { return d.mkdir("members", name) }

func (d Dir) mkdir(of, name string) (string, error) {
	if err := checkName(name); err != nil {
		return "", err
	}
	path := filepath.Join(d.path, of, name)
	return path, os.MkdirAll(path, 0o755)
}

// WriteJSON atomically writes v to path as indented JSON.
func WriteJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(b, '\n'))
}

// WriteFile atomically writes b to path.
func WriteFile(path string, b []byte) error {
	tmp := fmt.Sprintf("%s.%d.tmp", path, os.Getpid())
	if err := os.WriteFile(tmp, b, 0o644); err != nil {
		return errors.Join(err, removeIfExists(tmp))
	}
	if err := os.Rename(tmp, path); err != nil {
		return errors.Join(err, removeIfExists(tmp))
	}
	return nil
}

// removeIfExists removes a file and ignores its absence.
func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// nameBytesMax limits the length of a scenario, server or member name.
const nameBytesMax = 128

// checkName returns an error if name is not safe as a single path element.
func checkName(name string) error {
	if name == "" || len(name) > nameBytesMax || strings.ContainsAny(name, "/\\\x00") || name[0] == '.' {
		return fmt.Errorf("invalid directory name %.150q: must have 1 to 128 bytes, no slash, backslash or NUL, and no leading dot", name)
	}
	return nil
}
