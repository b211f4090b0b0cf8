package check

import (
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

func TestRecovery(t *testing.T) {
	const second = int64(time.Second)
	type events = map[int64]history.Event // by second
	write := func(job string, accepted bool) history.Event {
		return history.Event{Write: &history.Write{Resource: job, Writer: "m1", Token: 1, Accepted: accepted}}
	}
	watch := func(what string, index uint64) history.Event {
		return history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchEvent, Type: what, Identity: "job/1", Index: index}}
	}
	served, other := write("job/1", true), write("job/2", true)
	again := history.Event{Recovery: &history.Recovery{After: "another repair", Identities: []string{"job/1"}}}
	// The cause ends at second 100, and job/1 takes 2 s to load.
	for _, tt := range []struct {
		name    string
		events  events
		want    Valid
		blocked bool // the message names a block
	}{
		{"at the limit", events{117: served, 200: served}, True, false},
		{"late", events{118: served}, False, false},
		{"only before the repair", events{99: served, 117: other}, False, false},
		{"only a stale owner", events{101: write("job/1", false), 117: other}, False, false},
		{"the run ends too early", events{116: other}, Unknown, false},
		{"late after a second repair", events{101: served, 102: again, 118: served}, False, false},
		{"blocked", events{90: watch(replay.BlockAdded, 1), 118: watch(replay.BlockRemoved, 2), 119: served}, False, true},
		{"no longer blocked", events{90: watch(replay.BlockAdded, 1), 95: watch(replay.BlockRemoved, 2), 119: served}, False, false},
	} {
		s := &small{}
		s.add(100*second, history.Event{Recovery: &history.Recovery{After: "the repair", Identities: []string{"job/1"}, Loading: 2 * second}})
		for at, e := range tt.events {
			s.add(at*second, e)
		}
		got := s.result(t, "recovery", Options{})
		if got.Valid != tt.want || strings.Contains(got.Why, "blocked") != tt.blocked {
			t.Errorf("%s: got %s (%s), want %s and blocked = %t", tt.name, got.Valid, got.Why, tt.want, tt.blocked)
		}
	}
}
