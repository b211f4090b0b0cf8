package clientcmd

import (
	"context"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
)

// runKept implements berth list --kept.
func (l *listCmd) runKept(ctx context.Context) error {
	if l.req.Phase != apiv1.Placement_UNSPECIFIED {
		return cli.Usagef("--phase cannot be combined with --kept: use --unsettled")
	}
	req := &apiv1.ListKeptRequest{Kind: l.req.Kind, Prefix: l.req.Prefix, Member: l.req.Member, Unsettled: l.req.Unsettled, PageToken: l.req.PageToken}
	var all apiv1.ListKeptResponse
	err := paginate(l.limit, l.showAll, func(size uint32) (int, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, l.Timeout)
		defer cancel()
		req.PageSize = size
		resp, err := l.api.ListKept(ctx, req)
		if err != nil {
			return 0, false, err
		}
		all.Kept, all.Read, all.NextPageToken = append(all.Kept, resp.Kept...), resp.Read, resp.NextPageToken
		req.PageToken = resp.NextPageToken
		return len(resp.Kept), resp.NextPageToken != "", nil
	})
	if err != nil {
		return err
	}
	if err := output.List(&l.Printer, &all, all.Kept, func(r *output.Rows) { l.keptTable(r, all.Kept) }); err != nil {
		return err
	}
	if len(all.Kept) == 0 {
		l.explainEmpty(ctx)
	}
	if all.NextPageToken != "" && l.Printer.Format != output.JSON {
		l.Logf("more: --page %s, or --all", safetext.Shell(all.NextPageToken))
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
