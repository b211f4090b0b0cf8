package clientcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
)

const pageMax = 1000

// List returns the command berth list.
func List(a *cli.App) *cobra.Command {
	var from source.Flags
	l := &listCmd{App: a}
	var sortBy string
	c := cli.NewCommand("list [KIND]", "List placements", checkListArgs, func(ctx context.Context, args []string) error {
		if err := l.parse(args); err != nil {
			return err
		}
		if l.limit == 0 {
			return cli.Usagef("invalid --limit 0: must be at least 1; use --all for no limit")
		}
		order := listOrders[sortBy]
		switch {
		case sortBy == "":
		case order == nil:
			return cli.Usagef("invalid --sort %q: must be identity, member or epoch", sortBy)
		case l.req.PageToken != "":
			return cli.Usagef("--sort cannot be combined with --page: it reads all pages")
		case l.kept:
			return cli.Usagef("--sort cannot be combined with --kept, which is always sorted by identity")
		}
		return from.Read(a, func(conn grpc.ClientConnInterface) error {
			l.stale = from.IsStale()
			l.conn, l.api = conn, apiv1.NewPlacementsClient(conn)
			if l.kept {
				return l.runKept(ctx)
			}
			if order != nil {
				return l.runSorted(ctx, order)
			}
			return l.run(ctx)
		})
	})
	c.Long = `List placements. All pages are read at the same log index, so the list is consistent. The server
that returned the first page retains that state for one minute. After that, further pages fail with
INDEX_COMPACTED and the list has to be restarted.

Without --sort, the servers choose which placements come first, and a table sorts each page of up to
1,000 by identity. --sort reads all placements that match, and shows the first in that order.

With --kept, list the identities that were placed with --keep, sorted. That includes those that have
no owner, with what each is waiting for. Each page may then come from a later state.`
	c.Example = `  berth list cart --member host-2
  berth list --sort member --all --no-headers
  berth list --unsettled
  berth list --kept
  berth list --member host-2 --snapshot before.berth
  berth list --kind cart --prefix eu/
  berth list --all -o csv > placements.csv`
	cli.AllowCSV(c, cli.IdentityCSVHelp)
	l.addFlags(c)
	c.Flags().Uint32Var(&l.limit, "limit", 50, "maximum number of placements to show")
	c.Flags().BoolVar(&l.showAll, "all", false, "show all placements")
	c.Flags().StringVar(&l.req.PageToken, "page", "", "page token from a previous list with the same filters")
	c.Flags().StringVar(&sortBy, "sort", "", "sort all matching placements by identity, member or epoch")
	cli.SetEnum(c.Flags(), "sort", slices.Sorted(maps.Keys(listOrders))...)
	c.Flags().BoolVar(&l.noHeaders, "no-headers", false, "omit the header of a table or of CSV")
	from.AddTo(c)
	a.AddClientFlags(c)
	return c
}

// listCmd implements berth list.
type listCmd struct {
	*cli.App
	selection
	conn      grpc.ClientConnInterface
	stale     bool
	api       apiv1.PlacementsClient
	limit     uint32
	showAll   bool
	noHeaders bool

	all    apiv1.ListResponse // accumulates the single document of -o json
	header bool
}

func (l *listCmd) run(ctx context.Context) error {
	left := l.limit
	progress := l.NewProgress("listing", 0, progressbar.OptionShowCount())
	defer progress.Done()
	for {
		l.req.PageSize = pageMax
		if !l.showAll {
			l.req.PageSize = min(left, pageMax)
			l.req.CountMore = left <= pageMax
		}
		resp, err := l.page(ctx)
		if hasReason(err, apiv1.ReasonIndexCompacted) {
			l.Advise("if a slow reader, such as a pager, has held up the list, add --sort identity, which reads everything first")
		}
		if err != nil {
			return err
		}
		if l.Printer.Format == output.Table { // JSON keeps the servers' order, as the API does
			slices.SortFunc(resp.Placements, compareIdentities)
		}
		if err := l.printPage(resp); err != nil {
			return err
		}
		if !l.OutIsTerminal() { // otherwise the rows show the progress
			progress.Add(len(resp.Placements))
		}
		l.req.PageToken = resp.NextPageToken
		left -= min(left, uint32(len(resp.Placements)))
		atLimit := !l.showAll && left == 0
		if resp.NextPageToken == "" || atLimit {
			l.all.NextPageToken, l.all.More, l.all.MoreAtLeast = resp.NextPageToken, resp.More, resp.MoreAtLeast
			break
		}
	}
	progress.Done()
	if err := l.finish(ctx, left == l.limit); err != nil {
		return err
	}
	if l.all.NextPageToken != "" {
		noteMore(l.App, "%s more: --page %s, or --all", l.remainingText(), safetext.Shell(l.all.NextPageToken))
	}
	return nil
}

// finish prints what follows the last page.
func (l *listCmd) finish(ctx context.Context, empty bool) error {
	if empty {
		l.explainEmpty(ctx)
	}
	if err := l.fetchHold(ctx); err != nil {
		return err
	}
	switch l.Printer.Format {
	case output.JSON:
		return l.Printer.Print(&l.all, nil)
	case output.Table:
		return l.Printer.Table(func(r *output.Rows) { cli.PrintHold(r, l.all.Hold) })
	}
	return nil
}

func (l *listCmd) explainEmpty(ctx context.Context) {
	listFilter{kind: l.req.Kind, member: l.req.Member, prefix: l.req.Prefix}.explainEmpty(ctx, l.App, l.conn)
}

// remainingText returns the number of placements after the last page, as far as the server counted.
func (l *listCmd) remainingText() string {
	switch n := humanize.Comma(int64(l.all.More)); {
	case !l.all.MoreAtLeast:
		return n
	case l.all.More > 0:
		return "at least " + n
	}
	return "possibly" // the server stopped counting before it found any
}

func (l *listCmd) page(ctx context.Context) (*apiv1.ListResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	return l.api.List(ctx, &l.req)
}

func (l *listCmd) printPage(resp *apiv1.ListResponse) error {
	switch l.Printer.Format {
	case output.JSON:
		l.all.Placements, l.all.Read = append(l.all.Placements, resp.Placements...), resp.Read
		return nil
	case output.CSV:
		return l.Printer.CSV(func(r *output.Records) { l.pageRecords(r, resp.Placements) })
	case output.JSONL:
		lines := make([]*apiv1.LookupResponse, len(resp.Placements))
		for i, p := range resp.Placements {
			lines[i] = &apiv1.LookupResponse{Placement: p, Read: resp.Read}
		}
		return output.List(&l.Printer, resp, lines, nil)
	}
	return l.Printer.Table(func(r *output.Rows) {
		if l.needsHeader() {
			columns := []any{"IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH", "WHY"}
			if l.req.Unsettled {
				columns = append(columns, "AGE")
			}
			r.Row(columns...)
		}
		for _, p := range resp.Placements {
			phase := phaseText(p.Phase)
			if p.Draining {
				phase += ", stopping"
			}
			why := p.Reason
			if p.Attempt > 0 {
				why = fmt.Sprintf("%s, after %d failed", why, p.Attempt)
			}
			cells := []any{p.Kind + "/" + p.Key, phase, p.Member, p.Address, p.Epoch, why}
			if l.req.Unsettled {
				cells = append(cells, sinceText(p))
			}
			r.Row(cells...)
		}
	})
}

// sinceText returns how long a placement has been unsettled.
func sinceText(p *apiv1.Placement) string {
	if p.Since == nil {
		return "?"
	}
	return max(0, time.Since(p.Since.AsTime())).Round(100 * time.Millisecond).String()
}

// fetchHold queries the leader for what pending removals are waiting for, if --unsettled is set.
func (l *listCmd) fetchHold(ctx context.Context) error {
	if !l.req.Unsettled || l.stale {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	s, err := apiv1.NewClusterClient(l.conn).Status(ctx, &apiv1.StatusRequest{})
	if err != nil {
		return err
	}
	l.all.Hold = s.Hold
	return nil
}
