package integration_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// withScriptedAlarm runs f with a confirmed activation, whose alarm callback stops it.
func withScriptedAlarm(t *testing.T, f func(*testing.T, *leaderStream, *lookupclient.Activation)) {
	activations := make(chan *lookupclient.Activation, 1)
	kind := lookupclient.Kind{
		Activate: func(_ context.Context, a *lookupclient.Activation) error {
			activations <- a
			return nil
		},
		Alarm: func(_ context.Context, a *lookupclient.Activation) (time.Time, error) {
			a.Stop()
			return time.Time{}, nil
		},
	}
	withFakeLeader(t, kind, func(t *testing.T, l *fakeLeader, _ func() *lookupclient.Member) {
		s := <-l.sessions
		if got := s.next().GetJoin().GetAlarmKinds(); len(got) != 1 {
			t.Errorf("got the alarm kinds %q, want cart", got)
		}
		s.send(welcome(1))
		s.send(activate(&apiv1.Held{Kind: "cart", Key: "1", Epoch: 7}))
		s.send(outcome(s.next().GetConfirm().Held[0], true))
		f(t, s, <-activations)
	})
}

func (s *leaderStream) nextAlarmReport(want apiv1.AlarmReport_Type) *apiv1.AlarmReport {
	s.t.Helper()
	msg := s.next()
	list := msg.GetAlarmReports().GetReports()
	if len(list) != 1 || list[0].Type != want {
		s.t.Fatalf("got %v, want one report of type %v", msg, want)
	}
	return list[0]
}

func alarmOutcome(r *apiv1.AlarmReport, reason apiv1.Reason) *apiv1.ToMember {
	list := []*apiv1.AlarmOutcome{{Nonce: r.Held.Nonce, Reason: string(reason)}}
	return &apiv1.ToMember{Message: &apiv1.ToMember_AlarmOutcomes{AlarmOutcomes: &apiv1.AlarmOutcomes{Outcomes: list}}}
}

func TestWakeBy_CommitsOnce(t *testing.T) {
	withScriptedAlarm(t, func(t *testing.T, s *leaderStream, a *lookupclient.Activation) {
		at, result := time.Now().Add(time.Microsecond), make(chan error)
		for _, step := range []struct {
			reason apiv1.Reason
			want   error
		}{{apiv1.ReasonLimitReached, lookupclient.ErrLimit}, {"", nil}} {
			go func() { result <- a.WakeBy(t.Context(), at) }()
			set := s.nextAlarmReport(apiv1.AlarmReport_SET)
			s.send(alarmOutcome(set, step.reason))
			if err := <-result; !errors.Is(err, step.want) || time.UnixMilli(set.AtMs).Before(at) {
				t.Errorf("got %v for %v, want %v and a time that is rounded up", err, set, step.want)
			}
		}
		if err := a.WakeBy(t.Context(), at.Add(time.Hour)); err != nil {
			t.Error(err)
		}
		s.wantNoMessage()
	})
}

// The leader drops the result of a callback. The member repeats it, and releases only afterwards.
func TestAlarm_ReleaseWaitsForResult(t *testing.T) {
	withScriptedAlarm(t, func(t *testing.T, s *leaderStream, _ *lookupclient.Activation) {
		orders := []*apiv1.AlarmOrder{{Held: &apiv1.Held{Kind: "cart", Key: "1", Epoch: 7}, Version: 9}}
		s.send(&apiv1.ToMember{Message: &apiv1.ToMember_AlarmOrders{AlarmOrders: &apiv1.AlarmOrders{Orders: orders}}})
		s.nextAlarmReport(apiv1.AlarmReport_END)
		s.send(alarmOutcome(s.nextAlarmReport(apiv1.AlarmReport_END), ""))
		if got := s.next(); got.GetReleased() == nil {
			t.Errorf("got %v, want the release", got)
		}
	})
}
