package admincmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/user"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// blockCmd implements berth block and berth unblock, for identities and for members.
type blockCmd struct {
	*cli.App
	header bool // the table header has been printed
}

// blockFlags holds the flags that describe a block.
type blockFlags struct {
	reason, by string
	duration   time.Duration
}

func (f *blockFlags) addTo(c *cobra.Command) {
	c.Flags().StringVar(&f.reason, "reason", "", "reason for the block, shown to rejected callers")
	c.Flags().StringVar(&f.by, "by", "", "note on the author, shown beside the authenticated caller (default: user@host)")
	c.Flags().DurationVar(&f.duration, "for", 0, "duration of the block (0: until unblocked)")
}

// request returns a request with everything but the member or identity to block.
func (f *blockFlags) request() (*apiv1.BlockRequest, error) {
	r := &apiv1.BlockRequest{Reason: f.reason, By: f.by}
	if f.by == "" {
		r.By = userAtHost()
	}
	if f.duration < 0 {
		return nil, cli.Usagef("invalid --for %v: must not be negative", f.duration)
	}
	if f.duration > 0 {
		r.Lasts = durationpb.New(f.duration)
	}
	return r, nil
}

// userAtHost returns user@host, omitting any part that is unknown.
func userAtHost() string {
	name, host := "", ""
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if h, err := os.Hostname(); err == nil {
		host = "@" + h
	}
	return placement.FitText(name+host, 128)
}

// Block returns the command berth block.
func Block(a *cli.App) *cobra.Command {
	cmd := &blockCmd{App: a}
	var flags blockFlags
	var from cli.IdentitySource
	c := cli.NewCommand("block ID...", "Prevent identities from being placed", nil, func(ctx context.Context, args []string) error {
		template, err := flags.request()
		if err != nil {
			return err
		}
		return cmd.changeBlocks(ctx, from, args, func(c *lookupclient.Client, ids []placement.Identity) error {
			var all []*apiv1.BlockRequest
			for _, id := range ids {
				r := proto.CloneOf(template)
				r.Kind, r.Key = id.Kind, id.Key
				all = append(all, r)
			}
			return cmd.block(ctx, c, all...)
		})
	})
	c.Long = `Add identities to the block list. A blocked identity cannot be placed, and its current owner is
asked to stop and release it. To block a member, use berth member block.`
	c.Example = `  berth block cart/42 --reason "it crashes its host" --for 1h
  berth block list`
	flags.addTo(c)
	from.AddExplicitFlags(c)
	var state source.Flags
	list := cli.NewCommand("list", "List blocked members and identities", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return state.Read(a, func(conn grpc.ClientConnInterface) error { return cmd.listBlocks(ctx, conn) })
	})
	state.AddTo(list)
	a.AddClientFlags(c, list)
	c.AddCommand(list)
	return c
}

// Unblock returns the command berth unblock.
func Unblock(a *cli.App) *cobra.Command {
	cmd := &blockCmd{App: a}
	var from cli.IdentitySource
	c := cli.NewCommand("unblock ID...", "Allow blocked identities to be placed again", nil,
		func(ctx context.Context, args []string) error {
			return cmd.changeBlocks(ctx, from, args, func(c *lookupclient.Client, ids []placement.Identity) error {
				var all []*apiv1.UnblockRequest
				for _, id := range ids {
					all = append(all, &apiv1.UnblockRequest{Kind: id.Kind, Key: id.Key})
				}
				return cmd.unblock(ctx, c, all...)
			})
		})
	c.Long = "Remove identities from the block list."
	from.AddExplicitFlags(c)
	c.Example = "  berth unblock cart/42"
	a.AddClientFlags(c)
	return c
}

// changeBlocks calls change with each batch of the command's identities.
func (cmd *blockCmd) changeBlocks(
	ctx context.Context,
	from cli.IdentitySource,
	args []string,
	change func(*lookupclient.Client, []placement.Identity) error,
) error {
	return cmd.WithClient(func(c *lookupclient.Client) error {
		var failed cli.Failures
		if err := cmd.ForEachBatch(ctx, from, args, &failed, func(ids []placement.Identity) error { return change(c, ids) }); err != nil {
			return err
		}
		return failed.Err()
	})
}

func (cmd *blockCmd) block(ctx context.Context, c *lookupclient.Client, all ...*apiv1.BlockRequest) error {
	var responses []*apiv1.BlockResponse
	var err error
	for _, req := range all {
		var resp *apiv1.BlockResponse
		if resp, err = cmd.blockOne(ctx, c, req); err != nil {
			break // the earlier requests succeeded and are printed below
		}
		responses = append(responses, resp)
	}
	return errors.Join(err, printEach(cmd.App, responses, func(r *output.Rows) {
		if !cmd.header {
			cmd.header = true
			blockHeader(r)
		}
		for _, x := range responses {
			blockRow(r, x.Block)
		}
	}))
}

// printEach prints all responses as one table, or each response as a JSON document.
func printEach[T any](a *cli.App, responses []T, table func(*output.Rows)) error {
	if a.Printer.Format == output.Table && len(responses) > 0 {
		return a.Printer.Table(table)
	}
	for _, x := range responses {
		if err := a.Printer.Print(x, nil); err != nil {
			return err
		}
	}
	return nil
}

func (cmd *blockCmd) blockOne(ctx context.Context, c *lookupclient.Client, req *apiv1.BlockRequest) (*apiv1.BlockResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	resp, err := apiv1.NewBlocksClient(c.Conn()).Block(ctx, req)
	if err == nil && resp.Placement != nil {
		p := resp.Placement
		cmd.Logf("%s/%s is on %s, which has been asked to stop and release it", p.Kind, p.Key, p.Member)
	}
	return resp, err
}

func (cmd *blockCmd) unblock(ctx context.Context, c *lookupclient.Client, all ...*apiv1.UnblockRequest) error {
	var responses []*apiv1.UnblockResponse
	var err error
	for _, req := range all {
		var resp *apiv1.UnblockResponse
		if resp, err = cmd.unblockOne(ctx, c, req); err != nil {
			break // the earlier requests succeeded and are printed below
		}
		responses = append(responses, resp)
	}
	return errors.Join(err, printEach(cmd.App, responses, func(r *output.Rows) {
		if !cmd.header {
			cmd.header = true
			r.Row("WHAT", "OUTCOME")
		}
		for i, x := range responses {
			outcome := "was not blocked"
			if x.Changed {
				outcome = "unblocked"
			}
			r.Row(blockSubject(all[i]), outcome)
		}
	}))
}

func (cmd *blockCmd) unblockOne(ctx context.Context, c *lookupclient.Client, req *apiv1.UnblockRequest) (*apiv1.UnblockResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	return apiv1.NewBlocksClient(c.Conn()).Unblock(ctx, req)
}

// listBlocks fetches all pages of the block list and prints them.
func (cmd *blockCmd) listBlocks(ctx context.Context, conn grpc.ClientConnInterface) error {
	var all apiv1.ListBlocksResponse
	var req apiv1.ListBlocksRequest
	for {
		resp, err := cmd.blocksPage(ctx, conn, &req)
		if err != nil {
			return err
		}
		all.Blocks, all.Read = append(all.Blocks, resp.Blocks...), resp.Read
		req.PageToken = resp.NextPageToken
		if req.PageToken == "" {
			break
		}
	}
	return output.List(&cmd.Printer, &all, all.Blocks, func(r *output.Rows) {
		blockHeader(r)
		for _, b := range all.Blocks {
			blockRow(r, b)
		}
	})
}

func (cmd *blockCmd) blocksPage(
	ctx context.Context, conn grpc.ClientConnInterface, req *apiv1.ListBlocksRequest,
) (*apiv1.ListBlocksResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	return apiv1.NewBlocksClient(conn).ListBlocks(ctx, req)
}

// blockSubject returns the blocked member or identity.
func blockSubject(x interface {
	GetMember() string
	GetKind() string
	GetKey() string
}) string {
	if x.GetMember() != "" {
		return "member " + x.GetMember()
	}
	return x.GetKind() + "/" + x.GetKey()
}

func blockHeader(r *output.Rows) { r.Row("BLOCKED", "SINCE", "UNTIL", "BY", "REASON") }

func blockRow(r *output.Rows, b *apiv1.BlockEntry) {
	until := "unblocked"
	if b.Until != nil {
		until = localTime(b.Until)
	}
	by := cmp.Or(b.Caller, b.By)
	if b.Caller != "" && b.By != "" {
		by += " (" + b.By + ")"
	}
	r.Row(blockSubject(b), localTime(b.Since), until, by, b.Reason)
}

// localTime formats a timestamp in the local time zone.
func localTime(t *timestamppb.Timestamp) string { return t.AsTime().Local().Format(time.DateTime) }

func memberBlockCommand(a *cli.App) *cobra.Command {
	cmd := &blockCmd{App: a}
	var flags blockFlags
	c := cli.NewCommand("block NAME", "Remove a member gracefully and prevent it from joining", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			req, err := flags.request()
			if err != nil {
				return err
			}
			req.Member = args[0]
			return a.WithClient(func(c *lookupclient.Client) error { return cmd.block(ctx, c, req) })
		})
	c.Long = `Add a member name to the block list, even if no such member exists yet. The member gets no new
placements and no lease renewals, and is asked to release what it owns. It is removed once it has
done so, or when its lease expires.

It cannot join until the block ends. Its process then rejoins automatically as a new incarnation.
berth block list shows all blocks.`
	c.Example = `  berth member block host-3 --reason "bad disk" --for 24h`
	flags.addTo(c)
	a.AddClientFlags(c)
	return c
}

func memberUnblockCommand(a *cli.App) *cobra.Command {
	cmd := &blockCmd{App: a}
	c := cli.NewCommand("unblock NAME", "Remove a member from the block list", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.WithClient(func(c *lookupclient.Client) error {
				return cmd.unblock(ctx, c, &apiv1.UnblockRequest{Member: args[0]})
			})
		})
	c.Example = "  berth member unblock host-3"
	a.AddClientFlags(c)
	return c
}
