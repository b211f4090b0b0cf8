package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func (a *app) removeCommand() *cobra.Command {
	var epoch uint64
	var wait time.Duration
	var from identities
	c := command("remove ID…", "Have the owners of identities stop and release them", nil, func(ctx context.Context, args []string) error {
		if from.stdin || len(args) > 1 {
			if epoch != 0 {
				return usage("--epoch is for one identity: each placement has its own epoch")
			}
			return a.ask(func(c *lookupclient.Client) error {
				return (&bulkRemoval{app: a, client: c, wait: wait}).run(ctx, from, args)
			})
		}
		ids, err := arguments(args)
		if err != nil {
			return err
		}
		return a.ask(func(c *lookupclient.Client) error { return a.remove(ctx, c, ids[0], placement.Epoch(epoch), wait) })
	})
	c.Long = `Ask the owner of an identity to stop and to release it, and wait until nobody can see the placement any more. Only the
owner's release, or the end of its lease, frees an identity: berth never takes it away from a member that may still act.
While it waits, it says for what. When it stops waiting the removal goes on.

Several identities are removed concurrently, and --wait applies to each. An identity that is not placed, or whose owner does not
release it in time, is reported and does not stop the others. Any other error stops the command.`
	c.Example = `  berth remove cart/42
  berth remove cart/42 --epoch 18423    only if that is still the placement
  berth remove --stdin < carts.jsonl    as saved by: berth list --kind cart --all -o jsonl`
	from.explicitFlags(c)
	c.Flags().Uint64Var(&epoch, "epoch", 0, "remove only the placement with this epoch (0: whatever is there)")
	c.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait for the owner (0: a second at most)")
	a.asking(c)
	return c
}

func (a *app) remove(ctx context.Context, c *lookupclient.Client, id placement.Identity, epoch placement.Epoch, wait time.Duration) error {
	ctx, waiting, cancel := a.patience(ctx, wait)
	defer cancel()
	err := c.Remove(ctx, id, epoch, waiting)
	if errors.Is(err, context.DeadlineExceeded) {
		return &statusError{status: exitUnsettled, err: fmt.Errorf("after %v: %w", wait, err), next: "run it again to go on waiting, or look at: berth member list"}
	}
	if err != nil {
		return err
	}
	return a.printer.Print(&apiv1.RemoveResponse{Done: true}, func(r *output.Rows) {
		r.Row("IDENTITY", "PHASE")
		r.Row(id, "absent")
	})
}
