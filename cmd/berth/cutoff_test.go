package main

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The commands reach the partitioned server first.
func TestCommands_OneServerCutOff(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state.berth")
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 3, nil)
		defer c.Close()
		c.Leader(nil)
		time.Sleep(2 * time.Second)
		c.Network.Isolate("s1", true, "s2", "s3")
		time.Sleep(5 * time.Second)
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			if address != "s1:7420" {
				time.Sleep(100 * time.Millisecond)
			}
			return c.Network.Host("client").Dial(ctx, address)
		}
		for command, want := range map[string]string{
			"snapshot save " + file:      "digest",
			"watch --snapshot -o jsonl":  "BEGIN",
			"status":                     "s1 is not reachable",
			"server list":                "leader",
			"list -o json":               "{",
			"member list -o json":        "{",
			"lock list -o json":          "{",
			"block cart/1":               "cart/1",
			"kind set room --attempts 2": "room",
		} {
			var out, errs strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			run(ctx, &cli.App{Out: &out, Err: &errs, Dial: dial}, strings.Fields(command+" --server s1:7420,s2:7420,s3:7420"))
			cancel()
			if !strings.Contains(out.String(), want) {
				t.Errorf("berth %s: got %q and %q, want %q", command, &out, &errs, want)
			}
		}
		time.Sleep(time.Second) // for the dials
	})
}

// The command has only the partitioned server's address. Its NO_QUORUM does not apply to the others.
func TestCommands_OnlyCutOffServerIsGiven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 3, nil)
		defer c.Close()
		c.Leader(nil)
		time.Sleep(2 * time.Second)
		c.Network.Isolate("s1", true, "s2", "s3")
		time.Sleep(5 * time.Second)
		output := func(command string) string {
			var out strings.Builder
			run(t.Context(), &cli.App{Out: &out, Err: &out, Dial: c.Network.Host("client").Dial}, strings.Fields(command+" --server s1:7420"))
			return out.String()
		}
		for command, want := range map[string]string{"status": "DEGRADED", "server list": "leader", "lookup cart/1": "NO_QUORUM"} {
			got := output(command)
			if !strings.Contains(got, want) || strings.Contains(got, "NO MAJORITY") || strings.Contains(got, "restore") {
				t.Errorf("berth %s: got %q, want %q and no advice to restore", command, got, want)
			}
		}
		if got := output("status -o jsonl"); !strings.Contains(got, `"healthy":true`) || !strings.Contains(got, `"health":"DEGRADED"`) {
			t.Errorf("berth status -o jsonl: got %s, want healthy and DEGRADED", got)
		}
		if got := output("server list -o json"); strings.Contains(got, "problems") {
			t.Errorf("berth server list -o json: got %s, want only the servers", got)
		}
		c.Servers[1].Kill()
		c.Servers[2].Kill()
		if got := output("status"); !strings.Contains(got, "NO MAJORITY") || !strings.Contains(got, "snapshot restore") {
			t.Errorf("berth status without a majority: got %q, want NO MAJORITY and the advice to restore", got)
		}
		for _, want := range []string{`"health":"NO_MAJORITY"`, `{"name":"s2","grpcAddress":"s2:7420"`, `{"name":"s3","grpcAddress":"s3:7420"`} {
			if got := output("status -o jsonl"); !strings.Contains(got, want) {
				t.Errorf("berth status -o jsonl without a majority: got %s, want %s", got, want)
			}
		}
		time.Sleep(time.Second) // for the dials
	})
}
