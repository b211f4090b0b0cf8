package clientcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"

	"github.com/berth/berth/lookupclient/apiv1"
)

// listOrders has the values of --sort. Equal placements are ordered by identity.
var listOrders = map[string]func(a, b *apiv1.Placement) int{
	"identity": compareIdentities,
	"member": func(a, b *apiv1.Placement) int {
		return cmp.Or(cmp.Compare(a.Member, b.Member), compareIdentities(a, b))
	},
	"epoch": func(a, b *apiv1.Placement) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), compareIdentities(a, b))
	},
}

func compareIdentities(a, b *apiv1.Placement) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Key, b.Key))
}

// runSorted implements berth list --sort. The servers list in no useful order, so it reads all pages.
func (l *listCmd) runSorted(ctx context.Context, order func(a, b *apiv1.Placement) int) error {
	progress := l.NewProgress("listing", 0, progressbar.OptionShowCount())
	defer progress.Done()
	var sorted apiv1.ListResponse
	l.req.PageSize = pageMax
	for more := true; more; {
		resp, err := l.page(ctx)
		if err != nil {
			return err
		}
		progress.Add(len(resp.Placements))
		sorted.Placements = append(sorted.Placements, resp.Placements...)
		sorted.Read = resp.Read
		// Hold only what may be shown.
		if excess := len(sorted.Placements) - int(l.limit); excess > 0 && !l.showAll {
			slices.SortFunc(sorted.Placements, order)
			sorted.Placements = sorted.Placements[:l.limit]
			l.all.More += uint64(excess)
		}
		l.req.PageToken = resp.NextPageToken
		more = resp.NextPageToken != ""
	}
	progress.Done()
	slices.SortFunc(sorted.Placements, order)
	if err := l.printPage(&sorted); err != nil {
		return err
	}
	if err := l.finish(ctx, len(sorted.Placements) == 0); err != nil {
		return err
	}
	if l.all.More > 0 {
		noteMore(l.App, "%s more: raise --limit, or use --all", humanize.Comma(int64(l.all.More)))
	}
	return nil
}
