package raftgroup

import (
	"errors"
	"slices"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func TestPriority_EveryCommand(t *testing.T) {
	bodies := commandFields.ByName("place").ContainingOneof().Fields()
	for i := range bodies.Len() {
		if _, ok := priorityByName[bodies.Get(i).Name()]; !ok {
			t.Errorf("command %s has no priority", bodies.Get(i).Name())
		}
	}
	if len(priorityByName) != bodies.Len() {
		t.Errorf("%d priorities for %d commands", len(priorityByName), bodies.Len())
	}
}

// A queue that is full of new work still accepts the other classes, and they go first.
func TestPriority_FullQueue(t *testing.T) {
	b := &batcher{work: make(chan struct{}, batchesInFlight), tenure: &Tenure{Term: 1}}
	id := placement.Identity{Kind: "cart", Key: "1"}
	submit := func(body fsm.Body, n int) (*call, error) {
		command, err := fsm.Encode(fsm.Command{Request: snapshot.RequestID{1}, Since: 7, Body: body})
		if err != nil {
			t.Fatal(err)
		}
		return b.submit(t.Context(), nil, slices.Repeat([][]byte{command}, n), nil)
	}
	place, errPlace := submit(&fsm.Place{Identity: id}, queueCommandsMax)
	confirm, errConfirm := submit(&fsm.Confirm{Identity: id, Incarnation: 1, Epoch: 1}, 1)
	drain, errDrain := submit(&fsm.Drain{Incarnation: 1}, 1)
	if err := errors.Join(errPlace, errConfirm, errDrain); err != nil {
		t.Fatal(err)
	}
	if _, err := submit(&fsm.Place{Identity: id}, 1); !errors.Is(err, ErrQueueFull) {
		t.Errorf("more new work: got %v, want ErrQueueFull", err)
	}
	for i, want := range []*call{drain, confirm, place} {
		it := b.queue.front()
		if it.call != want {
			t.Errorf("command %d has priority %d, want %d", i, it.call.priority, want.priority)
		}
		b.queue.remove(it)
	}
}
