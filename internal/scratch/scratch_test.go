package scratch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

func TestNew_RemovesOrphanedDirs(t *testing.T) {
	dir := t.TempDir()
	gone := exec.Command("true")
	if err := gone.Run(); err != nil {
		t.Fatal(err)
	}
	dead := filepath.Join(dir, fmt.Sprintf("berth-fault-%d-1", gone.Process.Pid))
	live := filepath.Join(dir, fmt.Sprintf("berth-fault-%d-1", os.Getppid()))
	other := filepath.Join(dir, "berth-fault-else")
	for _, path := range []string{dead, live, other} {
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	program := filepath.Join(dead, "program")
	if out, err := exec.Command("cp", "/bin/sleep", program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	left := exec.Command(program, "10")
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	mine, err := New(dir, "berth-fault")
	if err != nil {
		t.Fatal(err)
	}
	if err := left.Wait(); runtime.GOOS == "linux" && (err == nil || err.Error() != "signal: killed") {
		t.Errorf("the orphaned process exited with %v, want it killed", err)
	}
	for _, x := range []struct {
		path   string
		exists bool
	}{{dead, false}, {live, true}, {other, true}, {mine, true}} {
		if _, err := os.Stat(x.path); (err == nil) != x.exists {
			t.Errorf("%s exists: %t, want %t", x.path, err == nil, x.exists)
		}
	}
}
