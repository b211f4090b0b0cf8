package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// removeCmd implements berth remove for a single identity.
type removeCmd struct {
	*cli.App
}

// Remove returns the command berth remove.
func Remove(a *cli.App) *cobra.Command {
	cmd := &removeCmd{App: a}
	var epoch uint64
	var wait time.Duration
	var from cli.IdentitySource
	c := cli.NewCommand("remove ID…", "Stop and release identities", nil, func(ctx context.Context, args []string) error {
		if from.Stdin || len(args) > 1 {
			if epoch != 0 {
				return cli.Usagef("--epoch requires exactly one identity: each placement has its own epoch")
			}
			return a.WithClient(func(c *lookupclient.Client) error {
				return (&bulkRemoval{App: a, client: c, wait: wait}).run(ctx, from, args)
			})
		}
		ids, err := cli.ParseIdentities(args)
		if err != nil {
			return err
		}
		return a.WithClient(func(c *lookupclient.Client) error { return cmd.remove(ctx, c, ids[0], placement.Epoch(epoch), wait) })
	})
	c.Long = `Ask the owner of an identity to stop and release it, and wait until no server can return the
placement. An identity becomes free only when its owner releases it or the owner's lease expires:
berth never takes it from a member that may still act. The command reports what it is waiting for.
If it stops waiting, the removal continues. An identity that was placed with --keep is no longer
kept, even if it has no owner at the moment.

Several identities are removed concurrently, and --wait applies to each. An identity that is not
placed, or whose owner does not release it in time, is reported and does not stop the others. Any
other error stops the command.`
	c.Example = `  berth remove cart/42
  berth remove cart/42 --epoch 18423    # only if the epoch is unchanged
  berth remove --stdin < carts.jsonl    # as saved by: berth list --kind cart --all -o jsonl`
	from.AddExplicitFlags(c)
	c.Flags().Uint64Var(&epoch, "epoch", 0, "remove only the placement with this epoch (0: any epoch)")
	c.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait for the owner (0: at most one second)")
	a.AddClientFlags(c)
	return c
}

func (cmd *removeCmd) remove(
	ctx context.Context, c *lookupclient.Client, id placement.Identity, epoch placement.Epoch, wait time.Duration,
) error {
	ctx, waiting, cancel := cmd.WaitContext(ctx, wait)
	defer cancel()
	err := c.Remove(ctx, id, epoch, waiting)
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.ExitError{
			Status: cli.ExitUnsettled,
			Err:    fmt.Errorf("timed out after %v: %w", wait, err),
			Hint:   "run the command again to keep waiting, or check the owner: berth member list",
		}
	}
	if err != nil {
		return err
	}
	return cmd.Printer.Print(&apiv1.RemoveResponse{Done: true}, func(r *output.Rows) {
		r.Row("IDENTITY", "PHASE")
		r.Row(id, "absent")
	})
}
