package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Lookup returns the command berth lookup.
func Lookup(a *cli.App) *cobra.Command {
	var ids cli.IdentitySource
	var explain, history bool
	var limit uint32
	var read readFlags
	c := cli.NewCommand("lookup ID…", "Show the owners of identities", nil, func(ctx context.Context, args []string) error {
		level, err := read.level()
		if err != nil {
			return err
		}
		l := &lookupCmd{App: a, readFlags: read, level: level}
		switch {
		case explain && history:
			return cli.Usagef("--explain cannot be combined with --history")
		case explain:
			return l.withOneIdentity(ids, args, "--explain", func(id placement.Identity) error { return l.explain(ctx, id) })
		case history:
			return l.withOneIdentity(ids, args, "--history", func(id placement.Identity) error { return l.history(ctx, id, limit) })
		}
		return l.withState(func() error { return l.run(ctx, ids, args) })
	})
	c.Aliases = []string{"get"}
	c.Flags().BoolVar(&explain, "explain", false, "explain the placement of one identity")
	c.Flags().BoolVar(&history, "history", false, "show the recent events of one identity")
	c.Flags().Uint32Var(&limit, "limit", 50, "with --history: maximum number of events to show")
	c.Long = `Show the settled owner of each identity (kind/key). The response is linearizable, and names the
server that served it and the log index. Several identities are read from the same state.

With --consistency leased, a server that holds a read lease responds locally. With --consistency
leader, the leader confirms its leadership for each call. With --consistency stale, the server
responds from its local state and reports how old that may be; --max-staleness and --min-index
reject a state that is too old. With --snapshot, a file takes the place of the server.

--explain shows which server responded and why the response is current, when the identity was
placed, and why its owner was chosen. It also shows how the strategy ranks the members now (rank 1
would be chosen), and why a member is not eligible. It works in every phase, and has the same exit
status as a plain lookup.

--history shows the recent events of one identity, newest first: when it was placed, settled and
removed, on which member, and why. The output also says where the history begins. A server with
--history-mib retains for longer how placements ended.`
	c.Example = `  berth lookup cart/42
  berth lookup cart/42 --explain
  berth lookup cart/42 --history
  berth lookup cart/42 --snapshot before.berth
  berth lookup cart/42 -o json | jq -r .placement.member`
	cli.AllowCSV(c, cli.IdentityCSVHelp)
	ids.AddFlags(c)
	read.addTo(c)
	a.AddClientFlags(c)
	return c
}

// withOneIdentity runs a query that takes exactly one identity. flag names the query in errors.
func (l *lookupCmd) withOneIdentity(from cli.IdentitySource, args []string, flag string, query func(placement.Identity) error) error {
	if l.Printer.Format == output.CSV {
		return cli.Usagef("%s cannot be combined with -o csv", flag)
	}
	if from.Stdin || len(args) != 1 {
		return cli.Usagef("%s requires exactly one identity argument", flag)
	}
	ids, err := cli.ParseIdentities(args)
	if err != nil {
		return err
	}
	return l.withState(func() error { return query(ids[0]) })
}

// withState connects l to the state that the flags select, and runs a query.
func (l *lookupCmd) withState(query func() error) error {
	return l.from.Read(l.App, func(conn grpc.ClientConnInterface) error {
		l.api = apiv1.NewPlacementsClient(conn)
		return query()
	})
}

// lookupCmd implements berth lookup.
type lookupCmd struct {
	*cli.App
	readFlags
	level    apiv1.Level_Name
	api      apiv1.PlacementsClient
	all      apiv1.BatchLookupResponse
	header   bool
	failures cli.Failures
}

func (l *lookupCmd) run(ctx context.Context, from cli.IdentitySource, args []string) error {
	if from.Stdin {
		err := cli.Stream(ctx, l.App, from, l.lookupBatch, func(b *cli.Batch[*apiv1.BatchLookupResponse]) error {
			l.failures.AddBadLines(l.App, b.BadLines)
			if b.Results == nil {
				return nil
			}
			return l.printBatch(b.Results)
		})
		if err = errors.Join(err, l.printDocument()); err != nil {
			return err
		}
		return l.failures.Err()
	}
	ids, err := cli.ParseIdentities(args)
	if err != nil {
		return err
	}
	if len(ids) == 1 {
		return l.lookupOne(ctx, ids[0])
	}
	for len(ids) > 0 {
		part := ids[:min(len(ids), lookupclient.BatchMax)]
		ids = ids[len(part):]
		resp, err := l.lookupBatch(ctx, part)
		if err != nil {
			return err
		}
		if err := l.printBatch(resp); err != nil {
			return err
		}
	}
	return errors.Join(l.printDocument(), l.failures.Err())
}

func (l *lookupCmd) lookupOne(ctx context.Context, id placement.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	resp, err := l.api.Lookup(ctx, l.request(id))
	if err != nil {
		return err
	}
	if l.Printer.Format == output.CSV {
		return l.printRecords(resp.Placement)
	}
	return l.Printer.Print(resp, func(r *output.Rows) {
		lookupHeader(r)
		lookupRow(r, resp.Placement, servedBy(resp.Read))
	})
}

func (l *lookupCmd) lookupBatch(ctx context.Context, ids []placement.Identity) (*apiv1.BatchLookupResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	return l.api.BatchLookup(ctx, &apiv1.BatchLookupRequest{
		Identities:   identityMessages(ids),
		Level:        l.level,
		MaxStaleness: l.staleness(),
		MinIndex:     l.minIndex,
	})
}

func (l *lookupCmd) request(id placement.Identity) *apiv1.LookupRequest {
	return &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key, Level: l.level, MaxStaleness: l.staleness(), MinIndex: l.minIndex}
}

func (l *lookupCmd) printBatch(resp *apiv1.BatchLookupResponse) error {
	for _, r := range resp.Results {
		if r.Error != nil {
			l.failures.Add(apiv1.Reason(r.Error.Reason))
		}
	}
	switch l.Printer.Format {
	case output.JSON:
		l.all.Results, l.all.Read = append(l.all.Results, resp.Results...), resp.Read
		return nil
	case output.JSONL:
		lines := make([]any, len(resp.Results))
		for i, r := range resp.Results {
			lines[i] = r
			if r.Error == nil {
				lines[i] = &apiv1.LookupResponse{Placement: r.Placement, Read: resp.Read}
			}
		}
		return output.List(&l.Printer, resp, lines, nil)
	}
	l.failures.Print(l.App, resultErrors(resp.Results))
	var found []*apiv1.Placement
	for _, r := range resp.Results {
		if r.Error == nil {
			found = append(found, r.Placement)
		}
	}
	if l.Printer.Format == output.CSV {
		return l.printRecords(found...)
	}
	return l.Printer.Table(func(rows *output.Rows) {
		if !l.header {
			lookupHeader(rows)
			l.header = true
		}
		server := servedBy(resp.Read)
		for _, p := range found {
			lookupRow(rows, p, server)
		}
	})
}

func (l *lookupCmd) printDocument() error {
	switch l.Printer.Format {
	case output.JSON:
		return l.Printer.Print(&l.all, nil)
	case output.CSV:
		return l.printRecords() // the header, if the input was empty
	}
	return nil
}

func lookupHeader(r *output.Rows) {
	r.Row("IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH", "SERVED BY")
}

func lookupRow(r *output.Rows, p *apiv1.Placement, server string) {
	r.Row(p.Kind+"/"+p.Key, phaseText(p.Phase), p.Member, p.Address, p.Epoch, server)
}

func phaseText(p apiv1.Placement_Phase) string { return strings.ToLower(p.String()) }

// servedBy summarizes which server served a read, and how fresh it is.
func servedBy(r *apiv1.Read) string {
	if r == nil {
		return ""
	}
	if r.Role == apiv1.Role_UNSPECIFIED { // a file
		return fmt.Sprintf("%s, index %d", r.ServedBy, r.Index)
	}
	s := r.ServedBy + " " + strings.ToLower(r.Role.String())
	if r.ForwardedBy != "" {
		s += " via " + r.ForwardedBy
	}
	switch r.Level {
	case apiv1.Level_LEASED:
		s += fmt.Sprintf(", lease %.1fs", r.LeaseLeft.AsDuration().Seconds())
	case apiv1.Level_STALE:
		s += ", " + ageText(r)
	}
	return s
}
