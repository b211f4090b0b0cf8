package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	"github.com/berth/berth/placement"
)

const pageMax = 1000

// List returns the command berth list.
func List(a *cli.App) *cobra.Command {
	var from source.Flags
	l := &listCmd{App: a}
	var phase, sortBy string
	var kept bool
	c := cli.NewCommand("list [KIND]", "List placements", checkListArgs, func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			l.req.Kind = args[0]
		}
		if phase != "" {
			p, ok := apiv1.Placement_Phase_value[strings.ToUpper(phase)]
			if !ok || apiv1.Placement_Phase(p) <= apiv1.Placement_ABSENT {
				return cli.Usagef("invalid --phase %q: must be pending, settled or tombstone", phase)
			}
			l.req.Phase = apiv1.Placement_Phase(p)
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
		case kept:
			return cli.Usagef("--sort cannot be combined with --kept, which is always sorted by identity")
		}
		return from.Read(a, func(conn grpc.ClientConnInterface) error {
			l.stale = from.IsStale()
			l.conn, l.api = conn, apiv1.NewPlacementsClient(conn)
			if kept {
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
  berth list --all -o jsonl | jq -r .placement.member | sort | uniq -c`
	c.Flags().StringVar(&l.req.Kind, "kind", "", "only this kind")
	c.Flags().StringVar(&l.req.Member, "member", "", "only placements that this member owns")
	c.Flags().StringVar(&phase, "phase", "", "only this phase: pending, settled, tombstone")
	cli.SetEnum(c.Flags(), "phase", "pending", "settled", "tombstone")
	c.Flags().StringVar(&l.req.Prefix, "prefix", "", "only keys with this prefix")
	c.Flags().BoolVar(&l.req.Unsettled, "unsettled", false, "only placements that are not settled")
	c.Flags().BoolVar(&kept, "kept", false, "only kept identities, including those without an owner")
	c.Flags().Uint32Var(&l.limit, "limit", 50, "maximum number of placements to show")
	c.Flags().BoolVar(&l.showAll, "all", false, "show all placements")
	c.Flags().StringVar(&l.req.PageToken, "page", "", "page token from a previous list with the same filters")
	c.Flags().StringVar(&sortBy, "sort", "", "sort all matching placements by identity, member or epoch")
	cli.SetEnum(c.Flags(), "sort", slices.Sorted(maps.Keys(listOrders))...)
	c.Flags().BoolVar(&l.noHeaders, "no-headers", false, "omit the table's header")
	from.AddTo(c)
	a.AddClientFlags(c)
	return c
}

// checkListArgs runs before the environment is read, so KIND overrides BERTH_KIND.
func checkListArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	kind, prefix, isIdentity := strings.Cut(args[0], "/")
	switch {
	case len(args) > 1:
		return fmt.Errorf("expected at most one kind, got %d arguments", len(args))
	case c.Flags().Changed("kind"):
		return errors.New("--kind cannot be combined with the argument KIND")
	case isIdentity:
		return fmt.Errorf("%q is not a kind; try berth list %s --prefix %s", args[0], safetext.Shell(kind), safetext.Shell(prefix))
	}
	return placement.ValidateKind(kind)
}

// listCmd implements berth list.
type listCmd struct {
	*cli.App
	conn      grpc.ClientConnInterface
	stale     bool
	api       apiv1.PlacementsClient
	req       apiv1.ListRequest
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
	if l.all.NextPageToken != "" && l.Printer.Format != output.JSON {
		l.Logf("%s more: --page %s, or --all", l.remainingText(), safetext.Shell(l.all.NextPageToken))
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
	case output.JSONL:
		lines := make([]*apiv1.LookupResponse, len(resp.Placements))
		for i, p := range resp.Placements {
			lines[i] = &apiv1.LookupResponse{Placement: p, Read: resp.Read}
		}
		return output.List(&l.Printer, resp, lines, nil)
	}
	return l.Printer.Table(func(r *output.Rows) {
		if !l.header && !l.noHeaders {
			columns := []any{"IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH", "WHY"}
			if l.req.Unsettled {
				columns = append(columns, "AGE")
			}
			r.Row(columns...)
			l.header = true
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
