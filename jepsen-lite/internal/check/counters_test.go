package check

import (
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestUpdates(t *testing.T) {
	// A value after "!" is rejected by the resource.
	for values, want := range map[string]Valid{
		"1 2 3": True, "1 2 !2 3": True, "1 2 2": False, "1 2 3 2": False, "1 3": False, "2": False, "1 x": Unknown, "!1": Unknown,
	} {
		s := &small{}
		s.add(1, history.Event{Write: &history.Write{Resource: "room/1", Writer: "m1", Token: 5, Accepted: true, Value: "m1.7"}})
		for i, v := range strings.Fields(values) {
			value, rejected := strings.CutPrefix(v, "!")
			for _, name := range []string{"counter/1", "always-on/1"} {
				s.add(int64(2+i), history.Event{Write: &history.Write{Resource: name, Writer: "m1", Token: 7, Accepted: !rejected, Value: value}})
			}
		}
		if r := s.result(t, "updates", Options{}); r.Valid != want {
			t.Errorf("%s: %s, want %s: %s", values, r.Valid, want, r.Why)
		}
	}
}

func TestUpdates_Responses(t *testing.T) {
	for events, want := range map[string]Valid{"write response": True, "response write": False, "write response response": False} {
		s := &small{}
		for i, event := range strings.Fields(events) {
			if at := int64(1 + i); event == "write" {
				s.add(at, history.Event{Write: &history.Write{Resource: "always-on/1", Writer: "m1", Token: 7, Accepted: true, Value: "1"}})
			} else {
				s.add(at, history.Event{Hold: &history.Hold{Identity: "always-on/1", Member: "m1", Epoch: 7, From: at, To: at, Why: history.RespondedWith + "1"}})
			}
		}
		if r := s.result(t, "updates", Options{}); r.Valid != want {
			t.Errorf("%s: %s, want %s: %s", events, r.Valid, want, r.Why)
		}
	}
}

func TestPassivation(t *testing.T) {
	for _, tt := range []struct {
		identity, why string
		want          Valid
	}{{"counter/1", history.Passivated, True}, {"always-on/1", history.Passivated, False}, {"counter/1", history.Released, Unknown}} {
		s := &small{}
		s.add(9, history.Event{Hold: &history.Hold{Identity: tt.identity, Member: "m1", Epoch: 7, From: 1, To: 9, Ended: true, Why: tt.why}})
		if r := s.result(t, "passivation", Options{}); r.Valid != tt.want {
			t.Errorf("%+v: got %s (%s), want %s", tt, r.Valid, r.Why, tt.want)
		}
	}
}
