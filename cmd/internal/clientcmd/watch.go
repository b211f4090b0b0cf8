package clientcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Watch returns the command berth watch.
func Watch(a *cli.App) *cobra.Command {
	w := &watchCmd{App: a}
	var types []string
	var since uint64
	var member string
	var c *cobra.Command
	c = cli.NewCommand("watch", "Stream the cluster's events", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		var err error
		if w.config.Types, err = parseEventTypes(types, eventNames()); err != nil {
			return err
		}
		if c.Flags().Changed("since") {
			w.config.Since, w.config.AnyGeneration = &lookupclient.Position{Index: since}, true
		}
		w.config.Member = placement.MemberID(member)
		if err := a.CheckReachable(ctx); err != nil {
			return err
		}
		w.EnableClientLog()
		return a.WithLongLivedClient(func(client *lookupclient.Client) error { return w.run(ctx, client) })
	})
	c.Long = `Stream the cluster's events in log order until interrupted (exit status 0). Each event is delivered
once, even if the server fails. --since starts after a log index, if the servers still retain it.
--snapshot first prints the current state, and prints it again if the watch falls too far behind.
To look back by time, use berth events.

The watch keeps retrying while no server is reachable. If none is reachable within --timeout at the
start, it exits with status 4.

"settled" is the start of an activation. "unsettled" means that its owner no longer holds it, and
"removed" follows once no server can return the placement. "retry-throttled" means that an identity
crashed repeatedly and will not be placed for a while; the event gives the count, cause and end.`
	c.Example = `  berth watch --kind cart
  berth watch --since 18990 --type settled,removed -o jsonl
  berth watch --member host-2 --snapshot`
	c.Flags().StringVar(&w.config.Kind, "kind", "", "only this kind and its identities")
	c.Flags().StringVar(&w.config.Prefix, "prefix", "", "only identities whose keys have this prefix")
	c.Flags().StringVar(&member, "member", "", "only this member and its placements")
	c.Flags().StringSliceVar(&types, "type", nil, "only events of these types: placed, settled, removed, member-expired, lock-granted …")
	cli.SetSyntax(c.Flags(), cli.Filter, "kind", "prefix", "member", "type")
	cli.SetEnum(c.Flags(), "type", eventNames()...)
	c.Flags().Uint64Var(&since, "since", 0, "start after this log index; alias --from (default: now)")
	c.Flags().BoolVar(&w.config.Snapshot, "snapshot", false, "first print the current state if --since is unset or too old")
	c.Flags().Uint64Var(&w.count, "count", 0, "exit after this many events (default: no limit)")
	c.Flags().BoolVar(&w.marks, "marks", false, "with -o json or jsonl: also print the log index that the stream has reached")
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "from" {
			name = "since"
		}
		return pflag.NormalizedName(name)
	})
	a.AddClientFlags(c)
	return c
}

// parseEventTypes parses the values of --type, which must be among the allowed names.
func parseEventTypes(names, allowed []string) (types []apiv1.Event_Type, err error) {
	for _, name := range names {
		t := apiv1.Event_Type(apiv1.Event_Type_value[strings.ToUpper(strings.NewReplacer("-", "_", " ", "_").Replace(name))])
		if !slices.Contains(allowed, eventName(t)) {
			return nil, cli.Usagef("invalid --type %q: must be one of %s", name, strings.Join(allowed, ", "))
		}
		types = append(types, t)
	}
	return types, nil
}

// eventNames returns the event types as --type spells them.
func eventNames() (names []string) {
	for t := range apiv1.Event_LEADER_CHANGED + 1 {
		if _, ok := apiv1.Event_Type_name[int32(t)]; ok && t != apiv1.Event_UNSPECIFIED {
			names = append(names, eventName(apiv1.Event_Type(t)))
		}
	}
	return names
}

func eventName(t apiv1.Event_Type) string {
	return strings.ToLower(strings.ReplaceAll(t.String(), "_", "-"))
}

// watchCmd implements berth watch.
type watchCmd struct {
	*cli.App
	config lookupclient.WatchConfig
	count  uint64
	marks  bool

	shown    uint64
	header   bool
	position *lookupclient.Position
}

func (w *watchCmd) run(ctx context.Context, client *lookupclient.Client) error {
	for u, err := range client.Watch(ctx, w.config) {
		if ctx.Err() == nil && err == nil {
			if err := w.printUpdate(&u); err != nil {
				return err
			}
			if w.count > 0 && w.shown == w.count {
				return nil
			}
			continue
		}
		if w.position != nil {
			w.Logf("resume with: --since %d", w.position.Index)
		}
		if ctx.Err() == nil {
			return err
		}
		break
	}
	return nil
}

// resetReasons explains why the watch restarts from a snapshot.
var resetReasons = map[apiv1.WatchReset_Why]string{
	apiv1.WatchReset_BEHIND:    "events were missed because the watch fell behind or the server installed a snapshot",
	apiv1.WatchReset_COMPACTED: "the events after that index are no longer retained",
	apiv1.WatchReset_RESTORED:  "the cluster was restored",
}

// printUpdate prints an update, but no more events than --count allows.
func (w *watchCmd) printUpdate(u *lookupclient.Update) error {
	if why := resetReasons[u.Reset]; why != "" {
		w.Logf("%s: the current state follows", why)
	}
	events := u.Events
	if w.count > 0 {
		events = events[:min(uint64(len(events)), w.count-w.shown)]
	}
	w.shown += uint64(len(events))
	if !u.Partial && len(events) == len(u.Events) {
		w.position = &u.Position
	}
	if w.Printer.Format == output.Table {
		return w.printTable(u.Records, events)
	}
	var lines []proto.Message
	if u.Reset != 0 {
		lines = append(lines, &apiv1.WatchResponse{Reset_: &apiv1.WatchReset{Why: u.Reset}})
	}
	for _, r := range u.Records {
		lines = append(lines, r)
	}
	for _, e := range events {
		lines = append(lines, e)
	}
	if w.marks && !u.Partial {
		mark := &apiv1.WatchMark{Index: u.Position.Index, Generation: u.Position.Generation, ServedBy: u.ServedBy}
		lines = append(lines, &apiv1.WatchResponse{Mark: mark})
	}
	return output.Documents(&w.Printer, lines)
}

func (w *watchCmd) printTable(records []*apiv1.WatchRecord, events []*apiv1.Event) error {
	if len(records)+len(events) == 0 && w.header {
		return nil
	}
	return w.Printer.Table(func(r *output.Rows) {
		row := func(index, time any, event, subject, member, epoch, cause string) {
			// Fixed widths keep the columns aligned from one update to the next.
			r.Row(fmt.Sprintf("%8v", index), fmt.Sprintf("%8v", time), fmt.Sprintf("%-14s", event), fmt.Sprintf("%-16s", dash(subject)),
				fmt.Sprintf("%-8s", dash(member)), fmt.Sprintf("%-8s", dash(epoch)), cause)
		}
		if !w.header {
			w.header = true
			row("INDEX", "TIME", "EVENT", "SUBJECT", "MEMBER", "EPOCH", "CAUSE")
		}
		for _, x := range records {
			what, subject, member, epoch := recordCells(x)
			row("-", "-", what, subject, member, epochText(epoch), "")
		}
		for _, e := range events {
			row(e.Index, timeText(e.Time), eventName(e.Type), subjectText(e), e.Member, epochText(e.Epoch), eventCause(e))
		}
	})
}

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func epochText(epoch uint64) string {
	if epoch == 0 {
		return ""
	}
	return fmt.Sprint(epoch)
}

// recordCells returns the table cells for a snapshot record.
func recordCells(x *apiv1.WatchRecord) (what, subject, member string, epoch uint64) {
	switch {
	case x.Placement != nil:
		return "is " + phaseText(x.Placement.Phase), x.Placement.Kind + "/" + x.Placement.Key, x.Placement.Member, x.Placement.Epoch
	case x.Member != nil:
		return "is " + strings.ToLower(x.Member.State.String()), "", x.Member.Name, 0
	case x.Lock != nil:
		return "is held", "lock " + x.Lock.Name, "", x.Lock.Claims[0].GetToken()
	case x.Session != nil:
		return "is open", fmt.Sprintf("session %d", x.Session.Id), "", 0
	case x.Kind != nil:
		return "is known", "kind " + x.Kind.Name, "", 0
	case x.Block != nil && x.Block.Member != "":
		return "is blocked", "", x.Block.Member, 0
	case x.Block != nil:
		return "is blocked", x.Block.Kind + "/" + x.Block.Key, "", 0
	}
	return "is", "", "", 0
}

// subjectText returns the subject of an event. A member has its own column and is omitted.
func subjectText(e *apiv1.Event) string {
	switch {
	case e.Lock != "":
		return "lock " + e.Lock
	case e.Session != 0:
		return fmt.Sprintf("session %d", e.Session)
	case e.Server != "":
		return "server " + e.Server
	case e.Type == apiv1.Event_KIND_CHANGED:
		return "kind " + e.Kind
	case e.Kind != "":
		return e.Kind + "/" + e.Key
	}
	return ""
}

// eventCause describes the cause of an event.
func eventCause(e *apiv1.Event) string {
	text := e.Cause
	switch e.Type {
	case apiv1.Event_PLACED, apiv1.Event_MOVED, apiv1.Event_LOCK_LOST, apiv1.Event_BLOCK_ADDED, apiv1.Event_RETRY_THROTTLED,
		apiv1.Event_KIND_CHANGED, apiv1.Event_MEMBER_LIVE, apiv1.Event_MEMBER_DRAINING:
		if e.Reason != "" {
			text += ": " + e.Reason
		}
	case apiv1.Event_FAILED:
		text = e.Failure
	case apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED:
		text += fmt.Sprintf(", owned %d", e.Placements)
	case apiv1.Event_LEADER_CHANGED:
		text = fmt.Sprintf("term %d", e.Term)
	}
	if e.Type == apiv1.Event_BLOCK_ADDED && e.Placements > 0 {
		text += fmt.Sprintf(", recalls %d", e.Placements)
	}
	if e.Type == apiv1.Event_RETRY_THROTTLED {
		text += ", until " + timeText(e.Until)
	}
	if e.Caller != "" {
		text += ", by " + e.Caller
	}
	return text
}
