package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

func TestDraining_Cordon(t *testing.T) {
	for between, want := range map[string]Valid{replay.MemberUncordoned: True, replay.MemberLive: False} {
		s := &small{}
		s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
		for _, w := range []history.Watch{
			{Index: 7, Type: replay.MemberCordoned},
			{Index: 8, Type: between},
			{Index: 9, Type: replay.Placed, Identity: "cart/1", Epoch: epochAt(9)},
		} {
			w.Stream, w.What, w.Member, w.Incarnation = 1, history.WatchEvent, "m1", 3
			s.add(2, history.Event{Watch: &w})
		}
		if r := s.result(t, "draining", Options{}); r.Valid != want {
			t.Errorf("a placement after a cordon and %s: got %s (%s), want %s", between, r.Valid, r.Why, want)
		}
	}
}
