package api

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// ListAlarms returns a page of the alarms. The page token is the last alarm of the previous page.
func (s *Server) ListAlarms(ctx context.Context, req *apiv1.ListAlarmsRequest) (*apiv1.ListAlarmsResponse, error) {
	if err := placement.ValidateKind(req.Kind); req.Kind != "" && err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	last, err := parseAlarmToken(req.PageToken)
	if err != nil {
		return nil, err
	}
	t, v, err := s.LeaderQueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListAlarmsResponse{Read: s.QueryInfo(ctx, req, v)}
	size := apimsg.PageSize(req.PageSize, apimsg.PageMax)
	caller, describer := access.CallerOf(ctx), newKeptDescriber(v)
	for kind := range v.AlarmKinds() {
		selected := req.Kind == "" || req.Kind == kind
		if !selected || kind < last.kind || !caller.MayUse(kind) {
			continue
		}
		if kind != last.kind {
			last = alarmToken{kind: kind}
		}
		for at := range v.AlarmsAfter(kind, last.at) {
			m := s.alarmMessage(placement.Identity{Kind: kind, Key: at.Key}, at.Due, t.Driver, describer)
			if req.Overdue && m.Overdue == nil {
				break
			}
			if len(resp.Alarms) == size {
				resp.NextPageToken = last.String()
				return resp, nil
			}
			resp.Alarms = append(resp.Alarms, m)
			last.at = at
		}
	}
	return resp, nil
}

// alarmToken is a place in the list of all alarms.
type alarmToken struct {
	kind string
	at   snapshot.AlarmPosition
}

// String returns the page token.
func (t alarmToken) String() string {
	b := binary.BigEndian.AppendUint64(nil, t.at.Due)
	return base64.RawURLEncoding.EncodeToString(append(b, t.kind+"/"+t.at.Key...))
}

func parseAlarmToken(text string) (alarmToken, error) {
	if text == "" {
		return alarmToken{}, nil
	}
	if b, err := base64.RawURLEncoding.DecodeString(text); err == nil && len(b) > 8 {
		if kind, key, ok := strings.Cut(string(b[8:]), "/"); ok {
			return alarmToken{kind, snapshot.AlarmPosition{Due: binary.BigEndian.Uint64(b), Key: key}}, nil
		}
	}
	return alarmToken{}, apimsg.Invalid("invalid page token: must be the next_page_token of ListAlarms")
}

// alarmMessage describes an alarm. driver is nil unless the leader serves the call: only it knows
// why an alarm is late.
func (s *Server) alarmMessage(id placement.Identity, due uint64, driver *leader.Driver, unplaced keptDescriber) *apiv1.Alarm {
	m := &apiv1.Alarm{Kind: id.Kind, Key: id.Key, Due: apimsg.Timestamp(due)}
	overdue := s.Now().Sub(time.UnixMilli(int64(due)))
	if overdue < 0 {
		return m
	}
	m.Overdue = durationpb.New(overdue.Truncate(time.Millisecond))
	if driver == nil {
		return m
	}
	delay := driver.Alarms.Delay(id)
	m.Failures, m.LastFailure = delay.Failures, delay.LastFailure
	if m.WaitsFor = delay.WaitsFor; m.WaitsFor == "" {
		e, _ := unplaced.view.Lookup(id)
		m.WaitsFor = unplaced.waitsFor(id, e)
	}
	return m
}

// ClearAlarm deletes the alarm of an identity without an owner. It is not an error if there is none.
func (s *Server) ClearAlarm(ctx context.Context, req *apiv1.ClearAlarmRequest) (*apiv1.ClearAlarmResponse, error) {
	id, err := apimsg.IdentityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := t.RequireLevel(ctx, fsm.AlarmLevel, fsm.AlarmFeature); err != nil {
		return nil, err
	}
	command.Body = &fsm.ClearAlarm{Identity: id}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.EpochMismatch {
		return nil, apimsg.Errorf(apiv1.ReasonEpochMismatch, apimsg.IdentityData(id),
			"cannot clear the alarm of %v while it has an owner; nothing was changed. "+
				"First block the identity, and wait until it is released", id)
	}
	if err := apimsg.VerdictError(id, &r); err != nil {
		return nil, err
	}
	return &apiv1.ClearAlarmResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// overdueNoteAfter is how late an alarm must be for the status to mention it. A failover or a few
// retries delay an alarm by less.
const overdueNoteAfter = time.Minute

// overdueAlarm returns the oldest alarm of the visible kinds, or nil if none is later than
// overdueNoteAfter.
func overdueAlarm(v *snapshot.View, now time.Time, visible func(kind string) bool) (oldest *apiv1.OverdueAlarm) {
	longest := overdueNoteAfter
	for kind, earliest := range v.AlarmKinds() {
		if late := now.Sub(apimsg.Time(earliest)); late > longest && visible(kind) {
			oldest, longest = &apiv1.OverdueAlarm{Kind: kind, Overdue: durationpb.New(late)}, late
		}
	}
	return oldest
}
