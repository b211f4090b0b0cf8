package events

import (
	"sync"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

// addSessions adds a log entry with n events. Each names a session that equals the log index.
func addSessions(r *Ring, index uint64, n int) {
	out := &fsm.Output{Index: index, Changes: make([]fsm.Change, n)}
	for i := range out.Changes {
		out.Changes[i] = fsm.Change{Type: fsm.SessionOpened, Position: i, Session: placement.SessionID(index)}
	}
	r.Add([]*fsm.Output{out}, nil)
}

// A reader at the oldest event, whose slabs the writer evicts and replaces, gets consecutive and
// complete events or learns that they are lost.
func TestReadDuringEviction(t *testing.T) {
	const perEntry, entries = 100, 2 * EventsMax / 100
	r := &Ring{}
	var reader sync.WaitGroup
	added := make(chan struct{}, 1)
	reader.Go(func() {
		buf := make([]Event, 3*slabEvents)
		for range added {
			at := r.loadExtent().first
			n, _, _ := r.Read(Reading(at), buf)
			for i, e := range buf[:n] {
				number := at + uint64(i)
				index, position := 1+number/perEntry, int(number%perEntry)
				if e.Index != index || e.Position != position || e.Detail.Session != placement.SessionID(index) {
					t.Errorf("event %d: got %+v, want position %d of entry %d", number, e, position, index)
					return
				}
			}
		}
	})
	for index := uint64(1); index <= entries; index++ {
		addSessions(r, index, perEntry)
		select {
		case added <- struct{}{}:
		default:
		}
	}
	close(added)
	reader.Wait()
	ext := r.loadExtent()
	if want := 1 + (ext.first-1)/perEntry; ext.first == 0 || ext.after != want {
		t.Errorf("with %d events evicted: got complete after %d, want %d", ext.first, ext.after, want)
	}
	if got, want := r.textBytes, int(ext.next-ext.first)*detailBytes; got != want {
		t.Errorf("got %d bytes of details, want %d", got, want)
	}
}

// No event from before Begin is found after it, wherever in a slab the ring stood.
func TestBeginDropsSlabs(t *testing.T) {
	for _, n := range []int{1, slabEvents - 1, slabEvents, slabEvents + 1} {
		r := &Ring{}
		addSessions(r, 1, n)
		r.Begin(viewAt(5))
		addSessions(r, 6, slabEvents+1)
		for number := range uint64(n + 1) {
			if e := r.tryGet(number); e != nil {
				t.Errorf("%d events before Begin: got %+v as event %d, want none", n, e.Event, number)
			}
		}
		at, _ := r.After(5)
		if got, through, ok := r.Read(at, make([]Event, 2*slabEvents)); got != slabEvents+1 || through != 6 || !ok {
			t.Errorf("%d events before Begin: got %d through index %d (ok=%t), want %d through 6", n, got, through, ok, slabEvents+1)
		}
	}
}
