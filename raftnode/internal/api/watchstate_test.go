package api

import (
	"context"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/events"
	"github.com/berth/berth/snapshot"
)

// restoring is a group whose events begin at a view already, which it publishes when somebody waits
// for it.
type restoring struct {
	stateSource
	view, next *snapshot.View
}

func (r *restoring) View() *snapshot.View { return r.view }

func (r *restoring) AwaitIndex(_ context.Context, index uint64) (*snapshot.View, error) {
	if r.view.Index < index {
		r.view = r.next
	}
	return r.view, nil
}

// A server that installs a snapshot forgets its events a moment before it publishes the new view. A
// watcher that was given the former view could not go on behind it, and would be given it again and
// again.
func TestWatch_ServerInstallsASnapshot_FormerViewIsNotSent(t *testing.T) {
	m := fsm.New(snapshot.Empty())
	if _, err := m.Apply(7, 1, fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "C", Seed: 1})); err != nil {
		t.Fatal(err)
	}
	g := &restoring{view: snapshot.Empty(), next: m.Publish()}
	w := &watcher{server: New(nil, nil), group: g, ring: &events.Ring{}}
	w.ring.Begin(g.next)
	p, err := w.pin(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer p.release()
	if index := p.view.Load().Index; index != g.next.Index {
		t.Errorf("the snapshot is of index %d, and the events begin behind %d", index, g.next.Index)
	}
}
