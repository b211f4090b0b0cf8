package clientcmd

import (
	"context"
	"errors"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Place returns the command berth place.
func Place(a *cli.App) *cobra.Command {
	var ids cli.IdentitySource
	var total int64
	var near string
	var quiet, keep bool
	c := cli.NewCommand("place ID…", "Assign owners to identities, or show their current owners", nil,
		func(ctx context.Context, args []string) error {
			return a.WithClient(func(c *lookupclient.Client) error {
				p := &placeCmd{
					App:   a,
					api:   apiv1.NewPlacementsClient(c.Conn()),
					total: total,
					near:  cli.ParseNear(near),
					quiet: quiet,
					keep:  keep,
				}
				return p.run(ctx, ids, args)
			})
		})
	c.Long = `Assign an owner to each identity (kind/key), and wait until the owner has confirmed. An identity
that has an owner keeps it: placing is idempotent, so it is safe to retry after an unknown outcome.

With --stdin, identities are placed in batches of up to 1,000. Every placement that is printed has
been acknowledged. Running the same input again shows which identities were already placed.

With --near, kinds with the prefer-local strategy (see berth kind set) are placed on that member, or
on a member with that label, if it has capacity.

With --keep, the identities are always on: whenever one loses its owner, the cluster places it
again, until you run berth remove. berth list --kept shows them.`
	c.Example = `  berth place cart/42 room/lobby
  berth place cart/42 --near zone=a
  berth place --keep scheduler/main
  find . -name '*.go' | sed 's|^|file/|' | berth place --stdin --literal -o jsonl > placed.jsonl`
	ids.AddFlags(c)
	c.Flags().Int64Var(&total, "total", 0, "with --stdin: expected number of identities, for the progress bar")
	c.Flags().StringVar(&near, "near", "", "origin of the request: a member NAME, or LABEL=VALUE of the nearby members")
	c.Flags().BoolVar(&keep, "keep", false, "place the identities again whenever they lose their owner, until they are removed")
	c.Flags().BoolVarP(&quiet, "quiet", "q", false, "do not print the placements")
	a.AddClientFlags(c)
	a.SetDefaultTimeout(c, apiv1.PlaceTimeoutDefault)
	return c
}

// placeCmd implements berth place.
type placeCmd struct {
	*cli.App
	api      apiv1.PlacementsClient
	total    int64
	quiet    bool
	keep     bool
	near     *apiv1.Near
	all      apiv1.BatchPlaceResponse // accumulates the single document of -o json
	header   bool
	created  int
	existing int
	failures cli.Failures
	similar  similarErrors
}

func (p *placeCmd) run(ctx context.Context, from cli.IdentitySource, args []string) error {
	if from.Stdin {
		return p.placeStream(ctx, from)
	}
	ids, err := cli.ParseIdentities(args)
	if err != nil {
		return err
	}
	if len(ids) == 1 {
		return p.placeOne(ctx, ids[0])
	}
	for len(ids) > 0 {
		part := ids[:min(len(ids), lookupclient.BatchMax)]
		ids = ids[len(part):]
		resp, err := p.placeBatch(ctx, part)
		if err == nil {
			err = p.printBatch(resp)
		}
		if err != nil {
			p.printOmitted()
			return err
		}
	}
	p.printOmitted()
	return errors.Join(p.printDocument(), p.failures.Err())
}

func (p *placeCmd) placeOne(ctx context.Context, id placement.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	resp, err := p.api.Place(ctx, &apiv1.PlaceRequest{Kind: id.Kind, Key: id.Key, Near: p.near, Keep: p.keep})
	if err != nil || p.quiet {
		return err
	}
	return p.Printer.Print(resp, func(r *output.Rows) {
		placeHeader(r)
		placeRow(r, resp.Placement, resp.Created, resp.Kept)
	})
}

func (p *placeCmd) placeBatch(ctx context.Context, ids []placement.Identity) (*apiv1.BatchPlaceResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	return p.api.BatchPlace(ctx, &apiv1.BatchPlaceRequest{Identities: identityMessages(ids), Near: p.near, Keep: p.keep})
}

func (p *placeCmd) placeStream(ctx context.Context, from cli.IdentitySource) error {
	begin := time.Now()
	bar := p.NewStreamProgress("placing", p.total, p.quiet)
	err := cli.Stream(ctx, p.App, from, p.placeBatch, func(b *cli.Batch[*apiv1.BatchPlaceResponse]) error {
		if len(b.BadLines) > 0 {
			bar.Clear()
			p.failures.AddBadLines(p.App, b.BadLines)
		}
		if b.Results == nil {
			return nil
		}
		bar.Add(len(b.Results.Results))
		return p.printBatch(b.Results)
	})
	bar.Done()
	p.printOmitted()
	err = errors.Join(err, p.printDocument())
	n := p.created + p.existing
	took := time.Since(begin)
	p.Logf("%s placed (%s new) in %v, %s/s", humanize.Comma(int64(n)), humanize.Comma(int64(p.created)), took.Round(time.Millisecond),
		humanize.Comma(int64(float64(n)/took.Seconds())))
	if err != nil {
		return err
	}
	return p.failures.Err()
}

// printBatch prints the results of a batch, or keeps them for printDocument.
func (p *placeCmd) printBatch(resp *apiv1.BatchPlaceResponse) error {
	for _, r := range resp.Results {
		switch {
		case r.Error != nil:
			p.failures.Add(apiv1.Reason(r.Error.Reason))
		case r.Created:
			p.created++
		default:
			p.existing++
		}
	}
	switch {
	case p.quiet:
		p.failures.Print(p.App, p.similar.filter(resultErrors(resp.Results)))
		return nil
	case p.Printer.Format == output.JSON:
		p.all.Results, p.all.Read = append(p.all.Results, resp.Results...), resp.Read
		return nil
	case p.Printer.Format == output.JSONL:
		return output.List(&p.Printer, resp, jsonLines(resp), nil)
	}
	p.failures.Print(p.App, p.similar.filter(resultErrors(resp.Results)))
	return p.Printer.Table(func(rows *output.Rows) {
		if !p.header {
			placeHeader(rows)
			p.header = true
		}
		for _, r := range resp.Results {
			if r.Error == nil {
				placeRow(rows, r.Placement, r.Created, r.Kept)
			}
		}
	})
}

// printOmitted counts the errors that printBatch has not printed.
func (p *placeCmd) printOmitted() { p.failures.Print(p.App, p.similar.summaries()) }

// printDocument prints the accumulated results if the format is JSON.
func (p *placeCmd) printDocument() error {
	if p.Printer.Format != output.JSON || p.quiet {
		return nil
	}
	return p.Printer.Print(&p.all, nil)
}

// jsonLines converts a batch response to the responses that separate Place calls would have
// returned.
func jsonLines(resp *apiv1.BatchPlaceResponse) []any {
	lines := make([]any, len(resp.Results))
	for i, r := range resp.Results {
		lines[i] = r
		if r.Error == nil {
			read := proto.CloneOf(resp.Read)
			read.Index = r.Index
			lines[i] = &apiv1.PlaceResponse{Placement: r.Placement, Created: r.Created, Kept: r.Kept, Read: read}
		}
	}
	return lines
}

func placeHeader(r *output.Rows) { r.Row("IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH", "OUTCOME") }

func placeRow(r *output.Rows, p *apiv1.Placement, created, kept bool) {
	outcome := "already placed, nothing changed"
	switch {
	case created && kept:
		outcome = "placed, kept"
	case created:
		outcome = "placed"
	case kept:
		outcome = "already placed, kept"
	}
	r.Row(p.Kind+"/"+p.Key, phaseText(p.Phase), p.Member, p.Address, p.Epoch, outcome)
}

func identityMessages(ids []placement.Identity) []*apiv1.Identity {
	out := make([]*apiv1.Identity, len(ids))
	for i, id := range ids {
		out[i] = &apiv1.Identity{Kind: id.Kind, Key: id.Key}
	}
	return out
}

func resultErrors[R interface{ GetError() *apiv1.Error }](results []R) []*apiv1.Error {
	var errs []*apiv1.Error
	for _, r := range results {
		if e := r.GetError(); e != nil {
			errs = append(errs, e)
		}
	}
	return errs
}
