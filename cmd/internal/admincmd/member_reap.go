package admincmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/sdnotify"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/runrecord"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// reaperProbeInterval is how often a reaper checks its connection.
const reaperProbeInterval = 10 * time.Second

func reapCommand(a *cli.App) *cobra.Command {
	c := cli.NewCommand("reap DIR", "Free the identities of crashed members on this machine", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			log := slog.New(slog.NewTextHandler(a.Err, nil))
			dir, err := runrecord.Open(args[0], log)
			if err != nil {
				return cli.Usagef("invalid run directory %.200q: %w", args[0], err)
			}
			return a.WithLongLivedClient(func(c *lookupclient.Client) error {
				log.Info("watching for crashed members", "dir", args[0])
				var reaping sync.WaitGroup
				defer reaping.Wait()
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				reaper := &runrecord.Reaper{Dir: dir, Declare: c.DeclareStopped}
				reaping.Go(func() { reaper.Run(ctx) })
				sdnotify.New(log.Warn).Ready() // members that start after the reaper need only its directory
				return probeCluster(ctx, c, log)
			})
		})
	c.Long = `Watch the directory that Go members on this machine use as MemberConfig.RunDir. If a member's
process exits without leaving, tell the cluster, so that its identities get new owners without a
wait for the lease. The command runs until it is interrupted. It starts and kills nothing.

Run it as the members' user and with their certificate, but in its own unit or container. Linux only.`
	c.Example = "  berth member reap /run/berth-members/shop"
	a.AddClientFlags(c)
	return c
}

// probeCluster keeps the connection ready, and shows a wrong address or certificate before a member
// crashes. It returns nil when ctx is done, and an error if only a restart can help.
func probeCluster(ctx context.Context, c *lookupclient.Client, log *slog.Logger) error {
	for failing := false; ; ctxtime.Wait(ctx, reaperProbeInterval) {
		_, err := apiv1.NewMembersClient(c.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{PageSize: 1})
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, lookupclient.ErrClusterMismatch):
			return fmt.Errorf("the cluster was restored or replaced, so the reaper must restart: %w", err)
		case err != nil && !failing:
			log.Warn("cannot use the cluster; retrying", "error", err)
		case err == nil && failing:
			log.Info("connected to the cluster")
		}
		failing = err != nil
	}
}
