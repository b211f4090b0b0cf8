//go:build system && linux

package clockskew

import (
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

func TestBerth_DateAYearAheadLosesNoAlarm(t *testing.T) {
	longtest.Skip(t)
	dir := t.TempDir()
	binary := filepath.Join(dir, "berth")
	must.Succeed(t, Build(t.Context(), Config{Root: "../../..", Package: "cmd/berth", Output: binary}))
	serve := child.Server{Name: "s1", DataDir: filepath.Join(dir, "s1"), Raft: "127.0.0.1:0", GRPC: freeport.Address(t), HTTP: "127.0.0.1:0"}
	cmd := exec.Command(binary, serve.Args("--member-ttl", "10m")...)
	cmd.Env = append(cmd.Environ(), Env(filepath.Join(dir, "clock"), Clock{Wall: 365 * 24 * time.Hour})...)
	server, err := child.Start(cmd)
	must.Succeed(t, err)
	defer func() { _ = server.Kill() }()
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{serve.GRPC}})
	must.Succeed(t, err)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	deadline := time.Now().Add(time.Hour).Truncate(time.Second)
	calls := make(chan struct{}, 100)
	kind := lookupclient.Kind{Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
		calls <- struct{}{}
		return deadline, nil
	}}
	m, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": kind}})
	must.Succeed(t, err)
	defer m.Close()
	p, _, err := client.Place(ctx, placement.Identity{Kind: "cart", Key: "1"})
	must.Succeed(t, err)
	must.Succeed(t, m.Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error { return a.WakeBy(ctx, deadline) }))
	for range 3 {
		select {
		case <-calls:
		case <-ctx.Done():
			t.Fatal("timed out waiting for the early calls")
		}
	}
	var got []lookupclient.AlarmInfo
	for a, err := range client.Alarms(ctx, lookupclient.AlarmFilter{}) {
		must.Succeed(t, err)
		got = append(got, a)
	}
	if len(got) != 1 || !got[0].Due.Equal(deadline) {
		t.Errorf("after the early calls: got %+v, want one alarm at %v", got, deadline)
	}
}
