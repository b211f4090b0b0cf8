package raftgroup

import (
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// A reader that has lost changes rescans the state, which takes seconds if it is large. Changes
// that arrive meanwhile must be buffered, or it would rescan for as long as the load lasts. The
// buffer is bounded.
func TestFeed_BuffersDuringRescan(t *testing.T) {
	v := snapshot.Empty()
	f := newFeed(v)
	entry := []*fsm.Output{{Changes: make([]fsm.Change, placement.BatchCommandsMax)}}
	for _, tt := range []struct {
		entries int
		gap     bool
	}{{0, true}, {100, false}, {200, true}, {1, false}} {
		for range tt.entries {
			f.add(v.Index, v, entry)
		}
		changes, _, gap, err := f.Next(t.Context())
		want := tt.entries
		if tt.gap {
			want = 0
		}
		if err != nil || gap != tt.gap || len(changes) != want {
			t.Errorf("after %d entries: got %d changes, gap %v, %v; want %d, gap %v", tt.entries, len(changes), gap, err, want, tt.gap)
		}
	}
}
