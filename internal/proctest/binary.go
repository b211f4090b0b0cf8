package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/underrace"
)

// root is the repository's directory. Every test starts below it.
var root = func() string {
	dir, _ := os.Getwd() // without one, the build fails
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd/berth/main.go")); err == nil {
			break
		}
	}
	return dir
}()

// RepoPath returns the absolute path of a file of the repository.
func RepoPath(name string) string { return filepath.Join(root, name) }

// Binary returns the path of berth. It has the race detector if the test has.
func Binary(t testing.TB) string { return mustBuild(t, underrace.On) }

// PlainBinary returns the path of a berth without the race detector.
func PlainBinary(t testing.TB) string { return mustBuild(t, false) }

func mustBuild(t testing.TB, race bool) string {
	path, err := builds[race]()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Install copies berth to path, for tests that recognize their processes by the executable.
func Install(path string, race bool) error {
	built, err := builds[race]()
	if err != nil {
		return err
	}
	// If this process wrote the file, a concurrent fork could keep it open, and exec would fail.
	if out, err := exec.Command("cp", built, path).CombinedOutput(); err != nil {
		return fmt.Errorf("copy berth: %w: %s", err, out)
	}
	return nil
}

var builds = map[bool]func() (string, error){
	false: sync.OnceValues(func() (string, error) { return build("plain", "-race=false") }),
	true:  sync.OnceValues(func() (string, error) { return build("race", "-race") }),
}

// build updates a binary that all test packages share. If it is up to date, Go links nothing.
func build(name, flag string) (string, error) {
	dir := RepoPath(".ci/cache/proctest/" + name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	path := filepath.Join(dir, "berth")
	cmd := exec.Command("go", "-C", root, "build", flag, "-buildvcs=false", "-ldflags=-w", "-o", path, "./cmd/berth")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
}
