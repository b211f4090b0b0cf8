package admincmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// memberCmd implements the subcommands of berth member, except those for blocks, cordons and drains.
type memberCmd struct {
	*cli.App
}

// Member returns the command berth member.
func Member(a *cli.App) *cobra.Command {
	var from source.Flags
	var selector labelSelector
	var kind string
	cmd := &memberCmd{App: a}
	list := cli.NewCommand("list", "List members", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if err := selector.checkKeys(); err != nil {
			return err
		}
		return from.Read(a, func(conn grpc.ClientConnInterface) error { return cmd.listMembers(ctx, conn, selector.labels, kind) })
	})
	list.Long = "List the members, with their states and their numbers of placements of all kinds."
	list.Example = "  berth member list --label zone=a --kind cart"
	selector.addTo(list.Flags())
	list.Flags().StringVar(&kind, "kind", "", "only members that host this kind")
	cli.SetSyntax(list.Flags(), cli.Filter, "kind")
	cli.IgnoreEnvironment(list.Flags(), "kind") // a BERTH_KIND for another command must not hide members
	cli.AllowCSV(list, cli.CSVHelp)
	from.AddTo(list)
	a.AddClientFlags(list)
	return cli.NewGroup("member", "Manage members, the processes that host activations", list,
		drainCommand(a), undrainCommand(a), cordonCommand(a), uncordonCommand(a), cmd.expireCommand(), reapCommand(a),
		memberBlockCommand(a), memberUnblockCommand(a))
}

// listMembers prints the members that have the labels and, unless kind is empty, host it.
func (cmd *memberCmd) listMembers(ctx context.Context, conn grpc.ClientConnInterface, labels map[string]string, kind string) error {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	resp, err := apiv1.NewMembersClient(conn).ListMembers(ctx, &apiv1.ListMembersRequest{})
	if err != nil {
		return err
	}
	if err := checkNoNegation(labels, resp.Members); err != nil {
		return err
	}
	resp.Members = slices.DeleteFunc(resp.Members, func(m *apiv1.Member) bool {
		hostsKind := kind == "" || slices.Contains(m.Kinds, kind)
		return !hostsKind || !hasLabels(m, labels)
	})
	if hint := operatorHint(labels); hint != "" && len(resp.Members) == 0 {
		defer cmd.Advise(hint)
	}
	if cmd.Printer.Format == output.CSV {
		return cmd.Printer.CSV(func(r *output.Records) { memberRecords(r, resp.Members) })
	}
	return output.List(&cmd.Printer, resp, resp.Members, func(r *output.Rows) { memberTable(r, resp.Members...) })
}

func memberRecords(r *output.Records, members []*apiv1.Member) {
	r.Row("member", "address", "state", "cordoned", "settled", "pending", "kinds", "unhealthy_kinds", "labels",
		"weight", "capacity", "incarnation", "caller", "lease_left_seconds")
	for _, m := range members {
		var labels []placement.Label
		for _, name := range slices.Sorted(maps.Keys(m.Labels)) {
			labels = append(labels, placement.Label{Name: name, Value: m.Labels[name]})
		}
		lease := ""
		if m.LeaseLeft != nil {
			lease = fmt.Sprintf("%.1f", m.LeaseLeft.AsDuration().Seconds())
		}
		r.Row(m.Name, m.Address, strings.ToLower(m.State.String()), m.Cordoned, m.Settled, m.Pending,
			strings.Join(m.Kinds, " "), strings.Join(m.UnhealthyKinds, " "), labelsText(labels),
			m.Weight, m.Capacity, m.Incarnation, m.Caller, lease)
	}
}

func memberTable(r *output.Rows, members ...*apiv1.Member) {
	row := output.WithCaller(r, members)
	row("CALLER", "MEMBER", "ADDRESS", "STATE", "LEASE LEFT", "SETTLED", "PENDING", "KINDS", "WEIGHT", "CAPACITY", "INCARNATION")
	for _, m := range members {
		capacity := "unlimited"
		if m.Capacity > 0 {
			capacity = humanize.Comma(int64(m.Capacity))
		}
		state := strings.ToLower(m.State.String())
		if m.State == apiv1.Member_UNSPECIFIED {
			state = "gone"
		}
		if m.Cordoned {
			state += ", cordoned"
		}
		if len(m.UnhealthyKinds) > 0 {
			state += ", unhealthy for " + strings.Join(m.UnhealthyKinds, ",")
		}
		row(m.Caller, m.Name, m.Address, state, leaseLeft(m), humanize.Comma(int64(m.Settled)), humanize.Comma(int64(m.Pending)),
			strings.Join(m.Kinds, ","), m.Weight, capacity, m.Incarnation)
	}
}

func leaseLeft(m *apiv1.Member) string {
	if m.LeaseLeft == nil {
		return ""
	}
	return fmt.Sprint(m.LeaseLeft.AsDuration().Round(100 * time.Millisecond))
}
