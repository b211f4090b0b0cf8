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
