package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// writeSnapshot writes a snapshot file with n placements.
func writeSnapshot(t testing.TB, path string, n int) {
	t.Helper()
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(uint64(n), 3)
	e.SetCluster(snapshot.Cluster{ID: "old", Seed: 1, FeatureLevel: 1, MaxMemberTTL: 1})
	if err := e.AddKind("cart"); err != nil {
		t.Fatal(err)
	}
	m := &placement.Member{ID: "m1", Incarnation: 1, Address: "h:1", Kinds: []string{"cart"}, State: placement.MemberLive}
	m.Normalize()
	e.Join(m)
	for i := range n {
		e.Seek(placement.Identity{Kind: "cart", Key: fmt.Sprintf("%d-%016x", i, uint64(i)*0x9e3779b97f4a7c15)})
		e.Put(placement.Entry{Phase: placement.Settled, Owner: 1, Epoch: placement.Epoch(i + 1)})
	}
	var b bytes.Buffer
	if err := e.Publish().Encode(&b); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A restore that is killed at any point leaves either the complete state or nothing that a server
// accepts. It can then be repeated.
func TestRestore_AtomicWhenKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	placed, rejected := longtest.Rounds(100_000, 30_000), longtest.Rounds(4, 2)
	file := filepath.Join(t.TempDir(), "state.berth")
	writeSnapshot(t, file, placed)
	restore := func(dir string) *exec.Cmd {
		return exec.Command(executable, "snapshot", "restore", file, "--name", "s1", "--data-dir", dir)
	}
	outcomes := map[string]int{}
	// The delay counts from the first write. It grows if the restore had not finished, and starts again if it had.
	var delay time.Duration
	for try := 0; outcomes["rejected"] < rejected || outcomes["complete"] < rejected/2; try++ {
		if try == 100 {
			t.Fatalf("outcomes of 100 kills = %v, want at least %d rejected and half as many complete", outcomes, rejected)
		}
		dir := filepath.Join(t.TempDir(), "data")
		c := restore(dir)
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		for begin := time.Now(); !hasData(t, dir) && time.Since(begin) < proctest.Timeout; {
			time.Sleep(100 * time.Microsecond)
		}
		time.Sleep(delay)
		_ = c.Process.Signal(syscall.SIGKILL)
		_ = c.Wait()
		what := classifyDataDir(t, dir, placed)
		outcomes[what]++
		if what == "complete" {
			delay = 0
			continue
		}
		delay = 2*delay + time.Millisecond
		if out, err := restore(dir).CombinedOutput(); err != nil {
			t.Fatalf("killed after %v with the outcome %s; second restore: %v\n%s", delay, what, err, out)
		}
		if outcomes[what] > 1 {
			continue
		}
		if what := classifyDataDir(t, dir, placed); what != "complete" {
			t.Fatalf("outcome of the second restore = %s, want complete", what)
		}
	}
	t.Logf("outcomes: %v", outcomes)
}

func hasData(t *testing.T, dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "LOCK" })
}

// classifyDataDir classifies a data directory: "nothing", "rejected" if a server rejects it, or
// "complete" if a server serves the complete state from it.
func classifyDataDir(t *testing.T, dir string, placed int) string {
	t.Helper()
	if !hasData(t, dir) {
		return "nothing"
	}
	address := freeport.Address(t)
	var log bytes.Buffer
	server := exec.Command(executable, "serve", "--name", "s1", "--data-dir", dir, "--raft-addr", "127.0.0.1:0", "--grpc-addr", address, "--http-addr", "127.0.0.1:0", "--member-ttl", "1s")
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Wait() }()
	for deadline := time.Now().Add(scriptTimeout); ; {
		select {
		case <-ended:
			if !strings.Contains(log.String(), "was not finished") || !strings.Contains(log.String(), "berth snapshot restore") {
				t.Fatalf("the server exited with this log, want advice to restore again:\n%s", log.String())
			}
			return "rejected"
		case <-time.After(50 * time.Millisecond):
		}
		out, err := exec.Command(executable, "status", "--server", address, "--timeout", "1s", "-o", "json").Output()
		var status struct{ Settled string }
		if err == nil && json.Unmarshal(out, &status) == nil {
			_ = server.Process.Signal(syscall.SIGTERM)
			<-ended
			if status.Settled != fmt.Sprint(placed) {
				t.Fatalf("the server has %s placements, want %d or none", status.Settled, placed)
			}
			return "complete"
		}
		if time.Now().After(deadline) {
			_ = server.Process.Kill()
			<-ended
			t.Fatalf("the server neither exited nor served:\n%s", log.String())
		}
	}
}
