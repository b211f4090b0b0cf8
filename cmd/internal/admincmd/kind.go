package admincmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// kindCmd implements the subcommands of berth kind.
type kindCmd struct {
	*cli.App
}

// Kind returns the command berth kind.
func Kind(a *cli.App) *cobra.Command {
	cmd := &kindCmd{App: a}
	var state source.Flags
	list := cli.NewCommand("list", "List kinds and their placement settings", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return state.Read(a, func(conn grpc.ClientConnInterface) error { return cmd.listKinds(ctx, conn) })
	})
	var req apiv1.SetKindRequest
	var flags kindFlags
	set := cli.NewCommand("set NAME", "Change the placement settings of a kind", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			req.Name = args[0]
			if err := flags.applyTo(&req); err != nil {
				return err
			}
			return a.WithClient(func(c *lookupclient.Client) error { return cmd.setKind(ctx, c, &req) })
		})
	set.Long = `Change how identities of a kind are placed from now on. Existing placements do not move, and
settings that are not given keep their values. A kind can be configured before any member hosts it.

Strategies:
  balanced          even in each kind, by weight; a rollout moves each identity about once (the default)
  rendezvous        by a hash of identity and member, in proportion to weight (the default in a
                    cluster that 0.15.0 or an earlier release has formed)
  least-loaded      the member with the fewest placements relative to its weight
  prefer-local      a member near the request (berth place --near), otherwise rendezvous
  random-by-index   pseudo-random for each placement, in proportion to weight
  protoactor-go/1   compatible with protoactor-go; ignores weights

With --settle on-place, an identity is settled as soon as it has an owner, and the owner activates
it on first use.

With --min-members, nothing is placed until that many members are eligible, so that the first one to
start does not get every identity. Once the kind has started, it continues with fewer. The minimum
applies again after all its members were down at the same time.`
	set.Example = `  berth kind set cart --strategy balanced
  berth kind set cart --strategy rendezvous --attempts 3
  berth kind set cart --require zone=a --require disk=ssd --member-capacity 10000 --confirm-within 2s
  berth kind set cart --min-members 3
  berth kind set cart --rebalance --rebalance-by requests
  berth kind set cart --require none --member-capacity 0 --confirm-within 0s`
	set.Flags().StringVar(&req.Strategy, "strategy", "", "strategy for choosing the owner: "+strings.Join(placement.StrategyNames(), ", "))
	cli.SetEnum(set.Flags(), "strategy", placement.StrategyNames()...)
	set.Flags().Uint32Var(&req.Attempts, "attempts", 0, "number of candidate members to try before a placement fails, 1 to 16")
	set.Flags().StringVar(&req.RebalanceBy, "rebalance-by", "", "what --rebalance evens out: identities (initially) or requests")
	cli.SetEnum(set.Flags(), "rebalance-by", string(placement.RebalanceByIdentities), string(placement.RebalanceByRequests))
	flags.addTo(set)
	state.AddTo(list)
	a.AddClientFlags(list, set)
	return cli.NewGroup("kind", "Manage kinds and their placement settings", list, set, cmd.applyCommand(), cmd.acceptTableCommand())
}

func (cmd *kindCmd) listKinds(ctx context.Context, conn grpc.ClientConnInterface) error {
	all, err := allKinds(ctx, cmd.App, conn)
	if err != nil {
		return err
	}
	all.DefaultStrategy = "" // the output is a file for berth kind apply, which has no such setting
	return output.List(&cmd.Printer, all, all.Kinds, func(r *output.Rows) { kindTable(r, all.Kinds...) })
}

// allKinds fetches all pages of kinds.
func allKinds(ctx context.Context, a *cli.App, conn grpc.ClientConnInterface) (*apiv1.ListKindsResponse, error) {
	var all apiv1.ListKindsResponse
	var req apiv1.ListKindsRequest
	for {
		resp, err := kindsPage(ctx, a, conn, &req)
		if err != nil {
			return nil, err
		}
		all.Kinds, all.Read, all.DefaultStrategy = append(all.Kinds, resp.Kinds...), resp.Read, resp.DefaultStrategy
		req.PageToken = resp.NextPageToken
		if req.PageToken == "" {
			return &all, nil
		}
	}
}

func kindsPage(
	ctx context.Context, a *cli.App, conn grpc.ClientConnInterface, req *apiv1.ListKindsRequest,
) (*apiv1.ListKindsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return apiv1.NewKindsClient(conn).ListKinds(ctx, req)
}

func (cmd *kindCmd) setKind(ctx context.Context, c *lookupclient.Client, req *apiv1.SetKindRequest) error {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	resp, err := apiv1.NewKindsClient(c.Conn()).SetKind(ctx, req)
	if err != nil {
		return err
	}
	defer cmd.warnOfSetKind(ctx, c, req, resp.Kind)
	return cmd.Printer.Print(resp, func(r *output.Rows) { kindTable(r, resp.Kind) })
}

// warnOfSetKind points out what req has broken for the members. k has the new settings.
func (cmd *kindCmd) warnOfSetKind(ctx context.Context, c *lookupclient.Client, req *apiv1.SetKindRequest, k *apiv1.Kind) {
	if len(req.Require) > 0 {
		hosts, _ := cmd.listHosts(ctx, c) // the kind has changed, so an error only costs the warning
		cmd.warnOfUnmetRequire(k, hosts)
	}
}

func kindTable(r *output.Rows, kinds ...*apiv1.Kind) {
	r.Row("KIND", "STRATEGY", "ATTEMPTS", "MEMBERS", "SETTLE", "REQUIRE", "MEMBER CAPACITY", "CONFIRM WITHIN", "REBALANCE", "MIN MEMBERS")
	for _, k := range kinds {
		r.Row(k.Name, k.Strategy, k.Attempts, k.Members, k.Settle, requireText(k.Require),
			capacityText(k.MemberCapacity), confirmText(k.ConfirmWithin), rebalanceText(k), minMembersText(k))
	}
}
