package clientcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// jobSweepCmd implements berth job sweep.
type jobSweepCmd struct {
	*cli.App
	req    apiv1.SweepJobsRequest
	dryRun bool
}

func jobSweepCommand(a *cli.App) *cobra.Command {
	s := &jobSweepCmd{App: a}
	c := cli.NewCommand("sweep KIND", "Set the alarms of a kind's jobs again", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			if err := placement.ValidateKind(args[0]); err != nil {
				return cli.Usagef("%v", err)
			}
			s.req.Kind = args[0]
			return a.WithClient(func(c *lookupclient.Client) error {
				if s.dryRun {
					return s.count(ctx, c.Conn())
				}
				return s.run(ctx, apiv1.NewJobsClient(c.Conn()))
			})
		})
	c.Long = `Wake each key of a kind that has a job, a message or a deadline, so that its owner sets its alarm
again. Run it if you have inserted rows while the service was running. After a restore of berth or of
the service's database, the members sweep by themselves.

A member reads the kind's whole table, at a pace that leaves room for requests. If a key fails, the
sweep continues with the others. The command is safe to repeat.`
	c.Example = `  berth job sweep order --dry-run
  berth job sweep order`
	c.Flags().BoolVar(&s.dryRun, "dry-run", false, "only count the keys that have a job or a message")
	c.Flags().StringVar(&s.req.PageToken, "page", "", "continue a sweep that has stopped, with the token that it has printed")
	cli.IgnoreEnvironment(c.Flags(), "page")
	a.AddClientFlags(c)
	a.SetDefaultTimeout(c, time.Minute) // a page waits for the activations of its keys
	return c
}

func (s *jobSweepCmd) run(ctx context.Context, api apiv1.JobsClient) error {
	var total apiv1.SweepJobsResponse
	progress := s.NewIdentityProgress("sweeping", 0)
	err := paginate(0, true, func(uint32) (int, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, s.Timeout)
		defer cancel()
		part, err := api.SweepJobs(ctx, &s.req)
		if err != nil {
			return 0, false, err
		}
		total.Rows, total.Woken, total.Failures = total.Rows+part.Rows, total.Woken+part.Woken, total.Failures+part.Failures
		if part.Failure != "" {
			total.Failure = part.Failure
		}
		progress.Add(int(part.Rows))
		s.req.PageToken = part.NextPageToken
		return 0, part.NextPageToken != "", nil
	})
	progress.Done()
	if err != nil {
		// Keys that have failed lie before the token, so only a whole sweep would reach them again.
		if s.req.PageToken != "" && total.Failures == 0 {
			s.Note(fmt.Sprintf("to continue the sweep, run: berth job sweep %s --page %s", s.req.Kind, safetext.Shell(s.req.PageToken)))
		}
		return err
	}
	err = s.Printer.Print(&total, func(r *output.Rows) {
		rows, keys := english.Plural(int(total.Rows), "row", ""), english.Plural(int(total.Woken), "key", "")
		outcome := "swept"
		if total.Failures > 0 {
			outcome = "incomplete sweep of"
		}
		r.Line("%s kind %s: read %s, and woke %s", outcome, s.req.Kind, rows, keys)
	})
	if err != nil || total.Failures == 0 {
		return err
	}
	return &cli.ExitError{
		Status: cli.ExitOther,
		Err:    fmt.Errorf("%d of the keys failed, such as %s", total.Failures, safetext.Line(total.Failure)),
		Hint:   "fix that cause, and repeat the sweep",
	}
}

// count implements --dry-run. Only the application can find the deadlines in a value, so the count leaves those out.
func (s *jobSweepCmd) count(ctx context.Context, conn grpc.ClientConnInterface) error {
	var keys int64
	var last string
	var failed cli.Failures
	err := newJobPages(s.App, conn, &apiv1.ListJobsRequest{Kind: s.req.Kind}).forEach(ctx, func(page *apiv1.ListJobsResponse) {
		reportUnreadable(s.App, &failed, page.Unreadable)
		for _, job := range page.Jobs {
			if job.Key != last {
				keys, last = keys+1, job.Key
			}
		}
	})
	if err == nil {
		err = s.Printer.Print(map[string]int64{"keysWithJobs": keys}, func(r *output.Rows) {
			r.Line("dry run: a sweep would wake %s of kind %s with a job or a message, and any key with a deadline",
				english.Plural(int(keys), "key", ""), s.req.Kind)
		})
	}
	if err != nil {
		return err
	}
	return failed.Err()
}
