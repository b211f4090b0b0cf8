package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestGateway_SurvivesOutageButNotRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := raftnodetest.NewCluster(t, 1, nil)
		defer cluster.Close()
		server := cluster.Leader(nil)
		client, err := lookupclient.Open(lookupclient.Config{Servers: []string{server.Host + ":7420"}, Dial: cluster.Network.Host("gateway").Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = client.Close() }()
		a := &Agent{report: newReporter(slog.New(slog.DiscardHandler))}
		watch := func(when string, want error) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*probeInterval+time.Second)
			defer cancel()
			if err := a.watchCluster(ctx, client); !errors.Is(err, want) || a.rejected.Load() {
				t.Errorf("%s: got %v and rejected %t, want %v", when, err, a.rejected.Load(), want)
			}
		}
		watch("at first", nil)
		backup := cluster.Save()
		server.Kill()
		watch("in an outage", nil)
		cluster.Restore(backup)
		watch("after a restore", lookupclient.ErrClusterMismatch)
	})
}
