package overlay

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/must"
)

// A canceled build stops promptly, together with its compilers, and leaves no files.
func TestBuild_CancelCleansUp(t *testing.T) {
	dir, out := t.TempDir(), t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte("package main\n\nfunc main() {}\n"), 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module x\n"), 0o600))
	compiler, began := filepath.Join(dir, "compiler"), filepath.Join(dir, "began")
	must.Succeed(t, os.WriteFile(compiler, fmt.Appendf(nil, "#!/bin/sh\necho $$ > %[1]s.new && mv %[1]s.new %[1]s && exec sleep 60\n", began), 0o700))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- new(Files).Build(ctx, dir, filepath.Join(out, "x"), nil, "build", "-toolexec", compiler, ".")
	}()
	var pid int
	for begin := time.Now(); pid == 0; time.Sleep(time.Millisecond) {
		if b, err := os.ReadFile(began); err == nil {
			pid, err = strconv.Atoi(strings.TrimSpace(string(b)))
			must.Succeed(t, err)
		}
		if time.Since(begin) > 30*time.Second {
			t.Fatal("timed out waiting for a compiler to start")
		}
	}
	begin := time.Now()
	cancel()
	if err := <-ended; err == nil || time.Since(begin) > cancelTimeout/2 {
		t.Errorf("Build returned after %v with %v, want a prompt error", time.Since(begin), err)
	}
	if left, err := os.ReadDir(out); err != nil || len(left) > 0 {
		t.Errorf("leftover files = %v, %v; want none", left, err)
	}
	for runs := true; runs; time.Sleep(time.Millisecond) {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty after the process has exited
		runs = len(line) > 0
		if runs && time.Since(begin) > cancelTimeout/2 {
			t.Fatalf("a compiler is still running: %s", line)
		}
	}
}

func TestFiles_LeaveSourceUnchanged(t *testing.T) {
	dir := t.TempDir()
	main := filepath.Join(dir, "main.go")
	const source = "package main\n\nfunc main() { print(\"one\") }\n"
	must.Succeed(t, os.WriteFile(main, []byte(source), 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module x\n"), 0o600))
	var f Files
	must.Succeed(t, f.Patch(main, `"one"`, "two()"))
	must.Succeed(t, f.Patch(main, "two()", "two(), three"))
	must.Succeed(t, f.Add(filepath.Join(dir, "two.go"), "package main\n\nconst three = 3\n\nfunc two() string { return \"two\" }\n"))
	path, err := f.Write(filepath.Join(dir, "overlay"))
	must.Succeed(t, err)
	c := exec.Command("go", "run", "-overlay", path, ".")
	c.Dir = dir
	if out, err := c.CombinedOutput(); string(out) != "two3" || err != nil {
		t.Errorf("output = %q, %v; want two3", out, err)
	}
	if b, err := os.ReadFile(main); string(b) != source || err != nil {
		t.Errorf("source = %q, %v; want it unchanged", b, err)
	}
}

func TestFiles_RejectInvalidPatch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "x.go")
	must.Succeed(t, os.WriteFile(path, []byte("a b a"), 0o600))
	for pattern, found := range map[string]int{"a": 2, "c": 0} {
		var f Files
		var e *PatternError
		if err := f.Patch(path, pattern, "x"); !errors.As(err, &e) || e.Found != found || e.File != path {
			t.Errorf("Patch(%s) = %v, want a PatternError with %d matches", pattern, err, found)
		}
	}
	var f Files
	if err := f.Patch(path+"x", "a", "b"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Patch of a missing file = %v, want ErrNotExist", err)
	}
	if err := f.Add(path, "x"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("Add of an existing file = %v, want ErrExist", err)
	}
}
