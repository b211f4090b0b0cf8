// Package overlay builds programs from patched source with go build -overlay. It can patch this
// module, to inject deliberate bugs, or the Go runtime, to control clocks and goroutine scheduling.
// It modifies neither the source tree nor GOROOT.
//
//	var f overlay.Files
//	err := f.Patch("raftnode/lease/readlease.go", " && now < l.Expiry", "")
//	err = f.Build(ctx, ".", "berth-mutant", nil, "build", "./cmd/berth")
//
// The text that a patch replaces must occur exactly once. If the file has changed, Patch returns a
// [*PatternError], so a stale patch cannot silently test nothing. The go command does not allow
// overlays of files in other modules.
package overlay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// Files is a set of replaced and added source files. The zero value is an empty set.
type Files struct {
	contents map[string]string // by absolute path
}

// PatternError reports that the text to replace does not occur exactly once in a file.
type PatternError struct {
	File, Pattern string
	// Found is the number of occurrences.
	Found int
}

// Error names the file, the pattern and the number of occurrences.
func (e *PatternError) Error() string {
	return fmt.Sprintf("overlay: %s contains %q %d times, want once: update the patch to match the file", e.File, e.Pattern, e.Found)
}

// Patch replaces pattern, which must occur exactly once in the file, with text. A file may be
// patched more than once.
func (f *Files) Patch(path, pattern, text string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	current, ok := f.contents[path]
	if !ok {
		b, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("overlay: %w", err)
		}
		current = string(b)
	}
	if n := strings.Count(current, pattern); n != 1 {
		return &PatternError{File: path, Pattern: pattern, Found: n}
	}
	f.set(path, strings.Replace(current, pattern, text, 1))
	return nil
}

// Contents returns the contents of a file that was passed to Patch or Add, or "" for any other
// file.
func (f *Files) Contents(path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return ""
	}
	return f.contents[path]
}

// Add adds a new file. It returns an error if the file exists.
func (f *Files) Add(path, contents string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || f.contents[path] != "" {
		return fmt.Errorf("overlay: add %s: %w", path, fs.ErrExist)
	}
	f.set(path, contents)
	return nil
}

func (f *Files) set(path, contents string) {
	if f.contents == nil {
		f.contents = map[string]string{}
	}
	f.contents[path] = contents
}

// Write writes the files to dir, creating it if necessary, and returns the path to pass to go build
// -overlay.
func (f *Files) Write(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("overlay: %w", err)
	}
	replace := map[string]string{}
	for i, path := range slices.Sorted(maps.Keys(f.contents)) {
		to := filepath.Join(dir, fmt.Sprintf("%d-%s", i, filepath.Base(path)))
		if err := os.WriteFile(to, []byte(f.contents[path]), 0o600); err != nil {
			return "", fmt.Errorf("overlay: %w", err)
		}
		replace[path] = to
	}
	b, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return "", err
	}
	to := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(to, b, 0o600); err != nil {
		return "", fmt.Errorf("overlay: %w", err)
	}
	return to, nil
}

// cancelTimeout is how long the go command may take to exit after SIGINT.
const cancelTimeout = 10 * time.Second

// Build runs the go command in root to build output with the overlay. command is "build" or "test",
// args holds its other flags and the package, and env is added to the environment. Canceling ctx
// stops the command and its compilers. Build leaves no temporary files.
func (f *Files) Build(ctx context.Context, root, output string, env []string, command string, args ...string) error {
	output, err := filepath.Abs(output)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(output), "build-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	path, err := f.Write(dir)
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, "go", slices.Concat([]string{command, "-overlay", path, "-o", output}, args)...)
	c.Dir, c.Env = root, slices.Concat(os.Environ(), env, []string{"GOTMPDIR=" + dir}) // removed with dir
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGINT) }    // includes the compilers
	c.WaitDelay = cancelTimeout
	if out, err := procs.CombinedOutput(c); err != nil {
		return fmt.Errorf("go %s: %w\n%s", command, err, out)
	}
	return nil
}

// Runtime returns the source directory of package runtime for the go command in PATH.
func Runtime() (string, error) {
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("overlay: go env: %w", err)
	}
	return filepath.Join(strings.TrimSpace(string(out)), "src", "runtime"), nil
}
