package lookupclient

import (
	"context"
	"iter"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// AlarmInfo describes the alarm of an identity.
type AlarmInfo struct {
	Identity placement.Identity
	Due      time.Time
	// WaitsFor describes, for people, what a due alarm is waiting for. It is empty before that time.
	WaitsFor string
	// Failures is the number of attempts that have failed in a row under the current leader.
	Failures    int
	LastFailure string
}

// AlarmFilter selects alarms. The zero value selects all.
type AlarmFilter struct {
	// Kind selects one kind, unless it is empty.
	Kind string
	// Overdue selects the alarms whose time has passed.
	Overdue bool
}

// Alarms yields alarms, sorted by kind, time and key. An error is the last thing that it yields. It
// makes one call per 1,000 alarms, so it may repeat or omit an alarm that changes meanwhile.
func (c *Client) Alarms(ctx context.Context, f AlarmFilter) iter.Seq2[AlarmInfo, error] {
	return func(yield func(AlarmInfo, error) bool) {
		req := &apiv1.ListAlarmsRequest{Kind: f.Kind, Overdue: f.Overdue}
		for {
			resp, err := c.api.ListAlarms(ctx, req)
			if err != nil {
				yield(AlarmInfo{}, err)
				return
			}
			for _, a := range resp.Alarms {
				info := AlarmInfo{
					Identity: placement.Identity{Kind: a.Kind, Key: a.Key}, Due: a.Due.AsTime(),
					WaitsFor: a.WaitsFor, Failures: int(a.Failures), LastFailure: a.LastFailure,
				}
				if !yield(info, nil) {
					return
				}
			}
			req.PageToken = resp.NextPageToken
			if req.PageToken == "" {
				return
			}
		}
	}
}

// ClearAlarm deletes the alarm of an identity without calling it, and reports whether there was one.
// It fails with EPOCH_MISMATCH if the identity has an alarm and an owner, so block the identity first.
func (c *Client) ClearAlarm(ctx context.Context, id placement.Identity) (cleared bool, err error) {
	resp, err := c.api.ClearAlarm(ctx, &apiv1.ClearAlarmRequest{Kind: id.Kind, Key: id.Key})
	return resp.GetChanged(), err
}
