package starter

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// The starter needs no record of its identities: it starts what a source enqueues and still wants.
func TestStarter_AnySource(t *testing.T) {
	m := fsm.New(snapshot.Empty())
	join, err := fsm.Encode(fsm.Command{Body: &fsm.Join{Member: placement.Member{ID: "a", Address: "a:1", Kinds: []string{"job"}}}})
	if err != nil {
		t.Fatal(err)
	}
	for i, entry := range [][]byte{fsm.EncodeStart(fsm.Start{ClusterID: "c"}), fsm.AppendEntry(nil, fsm.Batch{Term: 1}, [][]byte{join})} {
		if _, err := m.Apply(uint64(i+1), 1, entry); err != nil {
			t.Fatal(err)
		}
	}
	v, outage := m.Publish(), true
	s := New(Config{
		Wanted:         func(_ *snapshot.View, id placement.Identity) bool { return id.Key != "0" },
		Outage:         func(string) (int, bool) { return 0, outage },
		ConfirmTimeout: func(*snapshot.View, string) time.Duration { return time.Second },
	})
	for i := range 2 * WindowStart {
		s.Enqueue(v, placement.Identity{Kind: "job", Key: fmt.Sprint(i)}, 1)
	}
	expect := func(when string, want int) {
		t.Helper()
		got := s.Begin(v, 1)
		if len(got) != want || slices.Contains(got, placement.Identity{Kind: "job", Key: "0"}) {
			t.Errorf("%s: got %v, want %d wanted identities", when, got, want)
		}
	}
	expect("during an outage", 0)
	outage = false
	expect("at first", WindowStart)
	expect("with a full window", 0)
	s.Observe(v, 1)
	expect("after all have failed", windowMin)
}
