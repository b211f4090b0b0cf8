package clientcmd

import (
	"context"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
)

// runKept implements berth list --kept.
func (l *listCmd) runKept(ctx context.Context) error {
	req := keptRequest(&l.req)
	streamed, empty := l.Printer.Format == output.CSV, true
	var all apiv1.ListKeptResponse
	err := paginate(l.limit, l.showAll, func(size uint32) (int, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, l.Timeout)
		defer cancel()
		req.PageSize = size
		resp, err := l.api.ListKept(ctx, req)
		if err != nil {
			return 0, false, err
		}
		all.Read, all.NextPageToken = resp.Read, resp.NextPageToken
		req.PageToken = resp.NextPageToken
		empty = empty && len(resp.Kept) == 0
		if streamed {
			err = l.Printer.CSV(func(r *output.Records) { l.keptRecords(r, resp.Kept) })
		} else {
			all.Kept = append(all.Kept, resp.Kept...)
		}
		return len(resp.Kept), resp.NextPageToken != "", err
	})
	if err == nil && !streamed {
		err = output.List(&l.Printer, &all, all.Kept, func(r *output.Rows) { l.keptTable(r, all.Kept) })
	}
	if err != nil {
		return err
	}
	if empty {
		l.explainEmpty(ctx)
	}
	if all.NextPageToken != "" {
		noteMore(l.App, "more: --page %s, or --all", safetext.Shell(all.NextPageToken))
	}
	return nil
}

func (l *listCmd) keptTable(r *output.Rows, list []*apiv1.KeptIdentity) {
	if !l.noHeaders {
		r.Row("IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH", "WAITS FOR")
	}
	for _, k := range list {
		p := k.Placement
		phase, epoch := phaseText(p.Phase), any(p.Epoch)
		if p.Draining {
			phase += ", stopping"
		}
		if p.Epoch == 0 {
			epoch = ""
		}
		r.Row(p.Kind+"/"+p.Key, phase, p.Member, p.Address, epoch, k.WaitsFor)
	}
}
