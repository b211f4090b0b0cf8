package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/cmd/internal/cli"
)

// The real binary shows a progress bar on a real terminal, and none in a pipe.
func TestProgress_RealTerminal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "slow.berth")
	writeSnapshot(t, path, 100_000)
	remaining, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	verify := exec.Command(executable, "snapshot", "verify", path)
	var out bytes.Buffer
	verify.Stderr = &out
	if err := verify.Run(); err != nil || out.Len() != 0 {
		t.Errorf("got %v and %q in a pipe, want success and no progress bar", err, out.String())
	}

	// Now feed the file slowly until the terminal shows something.
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	master, terminal := openTerminal(t)
	verify = exec.Command(executable, "snapshot", "verify", path)
	verify.Stderr = terminal
	begin, text := time.Now(), "" // before the command starts its own timer
	if err := verify.Start(); err != nil {
		t.Fatal(err)
	}
	shown := make(chan string, 1)
	go func() { // exits at the first output, or when the terminal is closed
		b := make([]byte, 4096)
		n, _ := master.Read(b)
		shown <- string(b[:n])
	}()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	for text == "" && len(remaining) > 1024 && time.Since(begin) < scriptTimeout {
		if _, err := file.Write(remaining[:1024]); err != nil {
			t.Fatal(err)
		}
		remaining = remaining[1024:]
		select {
		case text = <-shown:
		case <-time.After(20 * time.Millisecond):
		}
	}
	took := time.Since(begin)
	if _, err := file.Write(remaining); err != nil {
		t.Error(err)
	}
	if err := errors.Join(file.Close(), verify.Wait(), terminal.Close()); err != nil {
		t.Error(err)
	}
	if !strings.Contains(text, "reading slow.berth") || took < cli.ProgressDelay {
		t.Errorf("after %v the terminal shows %q, want a progress bar after %v", took, text, cli.ProgressDelay)
	}
}

// openTerminal returns the two ends of a new pseudo-terminal.
func openTerminal(t *testing.T) (master, terminal *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = master.Close() })
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if terminal, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = terminal.Close() })
	return master, terminal
}

func TestSave_RefusesTerminal(t *testing.T) {
	_, terminal := openTerminal(t)
	var stderr strings.Builder
	status := run(t.Context(), &cli.App{Out: terminal, Err: &stderr}, []string{"snapshot", "save", "-", "--data-dir", t.TempDir()})
	if status != cli.ExitUsage || !strings.Contains(stderr.String(), "is a terminal") {
		t.Errorf("got exit status %d and %q, want a usage error about the terminal", status, &stderr)
	}
}
