package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
)

// A run stops its processes with a signal. If one then fails, only its log can explain why.
func TestFaultProcesses_LogErrorAfterSignal(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	noFolder := filepath.Join(os.DevNull, "histories")
	for _, process := range []string{"member", "locker", "asker"} {
		var stderr bytes.Buffer
		a := &cli.App{Out: io.Discard, Err: &stderr}
		status := run(ctx, a, []string{"fault", process, "--name", "p1", "--dir", noFolder})
		if status != cli.ExitOther || !bytes.Contains(stderr.Bytes(), []byte(os.DevNull)) {
			t.Errorf("%s: got status %d and %q, want a failure that names the directory", process, status, &stderr)
		}
	}
}
