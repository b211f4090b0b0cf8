//go:build system && linux

package clockskew

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// The skew reaches berth's lease clock. A leader whose clock jumps ahead cannot distinguish that
// from a suspend, so it expires the members' leases. A leader whose clock is 10% fast, which is
// within the drift bound, expires none.
func TestBerth_ClockJumpExpiresLeases(t *testing.T) {
	longtest.Skip(t)
	dir := t.TempDir()
	binary, socket := filepath.Join(dir, "berth"), filepath.Join(dir, "clock")
	must.Succeed(t, Build(t.Context(), Config{Root: "../../..", Package: "cmd/berth", Output: binary}))
	address := freeport.Address(t)
	var log bytes.Buffer
	serve := child.Server{Name: "s1", DataDir: filepath.Join(dir, "s1"), Raft: "127.0.0.1:0", GRPC: address, HTTP: "127.0.0.1:0"}
	cmd := exec.Command(binary, serve.Args("--member-ttl", "10m")...)
	cmd.Stderr, cmd.Env = &log, append(cmd.Environ(), Env(socket, Clock{RatePPM: 100_000})...)
	server, err := child.Start(cmd)
	must.Succeed(t, err)
	t.Cleanup(func() {
		_ = server.Kill()
		if t.Failed() {
			t.Logf("the server's log:\n%s", log.String())
		}
	})
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{address}})
	must.Succeed(t, err)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	m, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": {}}})
	must.Succeed(t, err)
	defer m.Close()
	before := m.State().Incarnation
	id := placement.Identity{Kind: "cart", Key: "1"}
	placed, _, err := client.Place(ctx, id)
	must.Succeed(t, err)
	time.Sleep(time.Second)
	if got, err := client.Lookup(ctx, id); err != nil || got.Epoch != placed.Epoch || m.State().Incarnation != before {
		t.Errorf("Lookup with a fast clock = %+v, %v; want %+v and the same incarnation", got, err, placed)
	}
	must.Succeed(t, Set(socket, Clock{Step: time.Hour}))
	for m.State().Incarnation <= before { // it is zero between the two
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			t.Fatal("timed out waiting for a new incarnation")
		}
	}
	again, _, err := client.Place(ctx, id)
	if err != nil || again.Epoch <= placed.Epoch {
		t.Errorf("second Place = %+v, %v; want a later epoch than %+v", again, err, placed)
	}
}
