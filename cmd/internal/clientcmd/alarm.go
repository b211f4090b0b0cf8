package clientcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Alarm returns the command berth alarm.
func Alarm(a *cli.App) *cobra.Command {
	return cli.NewGroup("alarm", "List and clear the alarms of identities", alarmListCommand(a), alarmClearCommand(a))
}

// alarmListCmd implements berth alarm list.
type alarmListCmd struct {
	*cli.App
	req     apiv1.ListAlarmsRequest
	limit   uint32
	showAll bool
}

func alarmListCommand(a *cli.App) *cobra.Command {
	var from source.Flags
	l := &alarmListCmd{App: a}
	c := cli.NewCommand("list", "List alarms, and why they are late", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if l.limit == 0 {
			return cli.Usagef("invalid --limit 0: must be at least 1; use --all for no limit")
		}
		return from.Read(a, func(conn grpc.ClientConnInterface) error { return l.run(ctx, conn) })
	})
	c.Long = `List alarms, sorted by kind and time. If an alarm's time has passed, the list shows what it waits
for, and its failures under the current leader.`
	c.Example = `  berth alarm list --overdue
  berth alarm list --kind cart --all -o jsonl`
	c.Flags().StringVar(&l.req.Kind, "kind", "", "show only this kind")
	cli.SetSyntax(c.Flags(), cli.Filter, "kind")
	c.Flags().BoolVar(&l.req.Overdue, "overdue", false, "show only alarms whose time has passed")
	c.Flags().Uint32Var(&l.limit, "limit", 50, "maximum number of alarms to show")
	c.Flags().BoolVar(&l.showAll, "all", false, "show all alarms")
	c.Flags().StringVar(&l.req.PageToken, "page", "", "page token from a previous list with the same filters")
	from.AddTo(c)
	a.AddClientFlags(c)
	return c
}

func (l *alarmListCmd) run(ctx context.Context, conn grpc.ClientConnInterface) error {
	var all apiv1.ListAlarmsResponse
	err := paginate(l.limit, l.showAll, func(size uint32) (int, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, l.Timeout)
		defer cancel()
		l.req.PageSize = size
		resp, err := apiv1.NewPlacementsClient(conn).ListAlarms(ctx, &l.req)
		if err != nil {
			return 0, false, err
		}
		all.Alarms = append(all.Alarms, resp.Alarms...)
		all.Read, all.NextPageToken = resp.Read, resp.NextPageToken
		l.req.PageToken = resp.NextPageToken
		return len(resp.Alarms), resp.NextPageToken != "", nil
	})
	if err != nil {
		return err
	}
	if err := output.List(&l.Printer, &all, all.Alarms, func(r *output.Rows) { alarmTable(r, all.Alarms) }); err != nil {
		return err
	}
	if len(all.Alarms) == 0 {
		listFilter{kind: l.req.Kind}.explainEmpty(ctx, l.App, conn)
	}
	if all.NextPageToken != "" {
		noteMore(l.App, "more: --page %s, or --all", safetext.Shell(all.NextPageToken))
	}
	return nil
}

func alarmTable(r *output.Rows, list []*apiv1.Alarm) {
	r.Row("IDENTITY", "DUE", "OVERDUE", "WAITS FOR", "FAILURES")
	for _, a := range list {
		var overdue, failures string
		if a.Overdue != nil {
			overdue = a.Overdue.AsDuration().Round(time.Second).String()
		}
		if a.Failures > 0 {
			failures = fmt.Sprintf("%d, the last: %s", a.Failures, a.LastFailure)
		}
		r.Row(a.Kind+"/"+a.Key, alarmTime(a), overdue, a.WaitsFor, failures)
	}
}

func alarmTime(a *apiv1.Alarm) string { return a.Due.AsTime().Local().Format(time.DateTime) }

func alarmClearCommand(a *cli.App) *cobra.Command {
	var from cli.IdentitySource
	c := cli.NewCommand("clear ID...", "Delete alarms without calling them", nil, func(ctx context.Context, args []string) error {
		return a.WithClient(func(c *lookupclient.Client) error {
			var failed cli.Failures
			err := a.ForEachBatch(ctx, from, args, &failed, func(ids []placement.Identity) error {
				for _, id := range ids {
					if err := clearAlarm(ctx, a, c, id); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
			return failed.Err()
		})
	})
	c.Long = `Delete the alarms of identities. Their deadlines are not handled unless the application sets the
alarms again. An identity must have no owner, so block it first. The command stops at the first alarm
that it cannot clear, and is safe to repeat.`
	c.Example = `  berth alarm clear cart/42
  berth alarm list --kind retired --all -o jsonl | berth alarm clear --stdin`
	from.AddExplicitFlags(c)
	a.AddClientFlags(c)
	return c
}

func clearAlarm(ctx context.Context, a *cli.App, c *lookupclient.Client, id placement.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cleared, err := c.ClearAlarm(ctx, id)
	if err != nil {
		return err
	}
	return a.Printer.Print(&apiv1.ClearAlarmResponse{Changed: cleared}, func(r *output.Rows) {
		if cleared {
			r.Line("cleared the alarm of %s", id.String())
		} else {
			r.Line("%s has no alarm", id.String())
		}
	})
}
