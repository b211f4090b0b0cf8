package watch

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
	"google.golang.org/protobuf/proto"
)

// restoring is a Source whose event ring has already restarted at the view next, which it publishes
// only once a caller waits for it.
type restoring struct {
	Source
	view, next *snapshot.View
}

func (r *restoring) View() *snapshot.View { return r.view }

func (r *restoring) AwaitIndex(_ context.Context, index uint64) (*snapshot.View, error) {
	if r.view.Index < index {
		r.view = r.next
	}
	return r.view, nil
}

// A server that installs a snapshot restarts its event ring just before it publishes the new view.
// A watcher that got the previous view could not continue after it, and would be sent it
// repeatedly.
func TestWatch_DuringSnapshotInstall(t *testing.T) {
	m := fsm.New(snapshot.Empty())
	if _, err := m.Apply(7, 1, fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "C", Seed: 1})); err != nil {
		t.Fatal(err)
	}
	g := &restoring{view: snapshot.Empty(), next: m.Publish()}
	w := &watcher{service: New(Config{}), source: g, ring: &events.Ring{}}
	w.ring.Begin(g.next)
	p, err := w.pin(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer p.release()
	if index := p.view.Load().Index; index != g.next.Index {
		t.Errorf("pinned the view of index %d, want %d, where the events start", index, g.next.Index)
	}
}

// The claims of one lock can exceed a message.
func TestWatch_LargestLock(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	want := map[string]int{"a": 150, "b": snapshot.LockClaimsMax, "c": 1}
	n := 0
	for _, name := range []string{"a", "b", "c"} {
		for range want[name] {
			n++
			e.OpenSession(placement.Session{ID: placement.SessionID(n), TTL: time.Minute, Holder: strings.Repeat("h", placement.SessionHolderBytesMax)})
			e.AddClaim(name, 0, placement.Claim{Token: placement.Epoch(n), Session: placement.SessionID(n), Mode: placement.LockExclusive})
		}
	}
	v := e.Publish()
	scan := &stateScan{classes: []func(*stateScan, *snapshot.View) bool{(*stateScan).locks}}
	got, token := map[string]int{}, uint64(0)
	for len(scan.classes) > 0 {
		m := &apiv1.WatchResponse{Records: scan.page(v)}
		if size := proto.Size(m); size > 2*messageBytesTarget {
			t.Fatalf("got a message of %d bytes, want at most %d", size, 2*messageBytesTarget)
		}
		for _, record := range m.Records {
			for _, c := range record.Lock.Claims {
				token++
				if c.Token != token {
					t.Fatalf("token %d, want %d", c.Token, token)
				}
				got[record.Lock.Name]++
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("claims: %v, want %v", got, want)
	}
}
