package raftnode_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/berth/berth/raftnode"
)

// A server whose disk stalls during startup logs what it is waiting for. A named pipe without a
// writer simulates the stall.
func TestOpen_LogsStalledDisk(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "server.json")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	said, log := io.Pipe()
	over := make(chan error, 1)
	go func() {
		_, err := raftnode.Open(raftnode.Config{
			Name: "s1", DataDir: dir, RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0", Logger: hclog.New(&hclog.LoggerOptions{Output: log}),
		})
		over <- err
	}()
	hangs := time.AfterFunc(time.Minute, func() { _ = said.Close() })
	defer hangs.Stop()
	b := make([]byte, 4096)
	if n, err := said.Read(b); err != nil || !strings.Contains(string(b[:n]), "still opening the data directory") {
		t.Errorf("got log %q, %v, want a line about the data directory", b[:n], err)
	}
	go func() { _, _ = io.Copy(io.Discard, said) }()
	if err := os.WriteFile(pipe, []byte("no identity"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := <-over; err == nil {
		t.Error("Open succeeded with a corrupt server.json")
	}
}
