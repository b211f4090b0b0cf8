package clientcmd

import (
	"context"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// history prints the recent events of an identity, newest first.
func (l *lookupCmd) history(ctx context.Context, id placement.Identity, limit uint32) error {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	resp, err := l.api.History(ctx, &apiv1.HistoryRequest{Kind: id.Kind, Key: id.Key, Limit: limit, FromDisk: true})
	if err != nil {
		return err
	}
	if err := output.List(&l.Printer, resp, resp.Events, func(r *output.Rows) { historyTable(r, resp.Events) }); err != nil {
		return err
	}
	switch n := len(resp.Events); {
	case resp.More && n < historyMax:
		l.Logf("older events exist: --limit %d shows more than these %d", min(historyMax, 2*n), n)
	case resp.More:
		l.Logf("older events exist, but at most %d can be shown", n)
	}
	if resp.AfterIndex > 0 && resp.FromDisk {
		l.Logf("up to index %s, %s retains only how placements ended", humanize.Comma(int64(resp.AfterIndex)), resp.Read.GetServedBy())
	} else if resp.AfterIndex > 0 {
		l.Logf("history up to index %s is not retained by %s", humanize.Comma(int64(resp.AfterIndex)), resp.Read.GetServedBy())
	}
	return nil
}

// historyMax is the maximum number of events that a server returns.
const historyMax = 1000

func historyTable(r *output.Rows, events []*apiv1.PlacementEvent) {
	r.Row("INDEX", "TIME", "EVENT", "MEMBER", "EPOCH", "CAUSE")
	for i := len(events) - 1; i >= 0; i-- {
		e := events[i]
		r.Row(e.Index, timeText(e.Time), strings.ToLower(e.Type.String()), e.Member, e.Epoch, causeText(e))
	}
}

// causeText describes the cause of an event.
func causeText(e *apiv1.PlacementEvent) string {
	text := e.Cause
	switch {
	case e.Type == apiv1.PlacementEvent_REMOVED && e.Cause == "expire":
		text = "member " + e.Member + " expired"
	case e.Type == apiv1.PlacementEvent_REMOVED && e.Cause == "leave":
		text = "member " + e.Member + " left"
	case e.Type == apiv1.PlacementEvent_PLACED && e.Cause == "fail":
		text = "previous candidate failed"
	case e.Type == apiv1.PlacementEvent_FAILED, e.Failure != "":
		text = e.Failure
	case e.Type == apiv1.PlacementEvent_PLACED && e.Reason == "moved":
		text = "moved: " + e.Cause
	case e.Type != apiv1.PlacementEvent_PLACED && e.Reason != "":
		text = e.Reason
	}
	if e.Caller != "" {
		text += ", by " + e.Caller
	}
	if e.RequestId != "" {
		text += " (request " + e.RequestId + ")"
	}
	return text
}

// timeText formats a timestamp in the local time zone. It omits the date if that is today.
func timeText(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	at := t.AsTime().Local()
	if at.Format(time.DateOnly) == time.Now().Format(time.DateOnly) {
		return at.Format(time.TimeOnly)
	}
	return at.Format(time.DateTime)
}
