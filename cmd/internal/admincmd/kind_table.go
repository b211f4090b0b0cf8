package admincmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// acceptTableCommand returns the command berth kind accept-table.
func (cmd *kindCmd) acceptTableCommand() *cobra.Command {
	c := cli.NewCommand("accept-table KIND TABLE-ID", "Let a kind start on another database table", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			req := &apiv1.AcceptKindTableRequest{Kind: args[0], Id: args[1]}
			return cmd.WithClient(func(c *lookupclient.Client) error { return cmd.acceptTable(ctx, c, req) })
		})
	c.Long = `Make a database table the table of a kind. An instance refuses to start if its table is not the one
that the kind has used so far, or if the table belongs to another cluster. Its error has this command,
with the table's ID. Run the command only if you have changed the table or the cluster on purpose.

Instances with the previous table no longer start. If the table comes from another cluster, the next
instance takes the table over, and starts the jobs that are stored in it.`
	c.Example = `  berth kind accept-table cart 4716481837043011`
	cmd.AddClientFlags(c)
	return c
}

func (cmd *kindCmd) acceptTable(ctx context.Context, c *lookupclient.Client, req *apiv1.AcceptKindTableRequest) error {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	table, err := apiv1.NewKindsClient(c.Conn()).AcceptKindTable(ctx, req)
	if err != nil {
		return err
	}
	return cmd.Printer.Print(table, func(r *output.Rows) { r.Line("the kind %s now uses the table with the ID %s", table.Kind, table.Id) })
}
