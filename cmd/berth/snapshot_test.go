package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// hookedSaver is a server that calls before and then sends its state.
type hookedSaver struct {
	apiv1.UnimplementedSnapshotsServer
	state  []byte
	before func() error
}

func (s *hookedSaver) Save(_ *apiv1.SaveRequest, stream grpc.ServerStreamingServer[apiv1.SaveResponse]) error {
	if err := s.before(); err != nil {
		return err
	}
	return stream.Send(&apiv1.SaveResponse{Data: s.state})
}

// startSaver starts a hookedSaver and returns a function that runs snapshot save against it.
func startSaver(t *testing.T, path string, before func() error) (save func(more ...string) (status int, stderr string)) {
	t.Helper()
	server := &hookedSaver{state: sampleState(t), before: before}
	address := serveLoopback(t, func(s *grpc.Server) { apiv1.RegisterSnapshotsServer(s, server) })
	return func(more ...string) (status int, stderr string) {
		var err bytes.Buffer
		a := &cli.App{In: strings.NewReader(""), Out: io.Discard, Err: &err}
		return run(t.Context(), a, append([]string{"snapshot", "save", path, "--server", address}, more...)), err.String()
	}
}

func TestSave_ReplacesNewFileOnlyWithForce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.berth")
	save := startSaver(t, path, func() error { return os.WriteFile(path, []byte("another's"), 0o600) })
	status, stderr := save()
	if b, err := os.ReadFile(path); status != cli.ExitUsage || err != nil || string(b) != "another's" {
		t.Errorf("got exit status %d, %q and a file of %d bytes (%v); want a usage error and the other file's 9", status, stderr, len(b), err)
	}
	if status, stderr := save("--force"); status != 0 {
		t.Errorf("--force: got exit status %d and %q, want 0", status, stderr)
	}
	if list, err := os.ReadDir(filepath.Dir(path)); err != nil || len(list) != 1 {
		t.Errorf("the directory has %v (%v), want only the file", list, err)
	}
}

// Even --force does not replace anything but a regular file, such as /dev/null or /dev/stdout.
func TestSave_ForceRejectsSpecialFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "null")
	if err := os.Symlink(os.DevNull, path); err != nil {
		t.Fatal(err)
	}
	status, stderr := startSaver(t, path, func() error { return nil })("--force")
	if i, err := os.Lstat(path); status != cli.ExitUsage || err != nil || i.Mode().IsRegular() {
		t.Errorf("got exit status %d, %q and mode %v (%v); want a usage error and the link intact", status, stderr, i.Mode(), err)
	}
}
