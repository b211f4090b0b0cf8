package watch

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}

// noStream is a stream on which nothing is sent.
type noStream struct {
	grpc.ServerStreamingServer[apiv1.WatchResponse]
}

func (noStream) Context() context.Context { return context.Background() }

// viewSource is a Source that has only a view.
type viewSource struct {
	Source
	view *snapshot.View
}

func (s viewSource) View() *snapshot.View { return s.view }
func (viewSource) Events() *events.Ring   { return &events.Ring{} }

// Each member adds to the limit. A watch beyond it is rejected with a reason, and does not change the count.
func TestWatch_Limit(t *testing.T) {
	const members = 3000
	view := &snapshot.View{}
	for i := range members {
		view.Roster.Put(&placement.Member{ID: placement.MemberID(fmt.Sprint("m", i))})
	}
	errAdmitted := errors.New("admitted")
	s := New(Config{
		Source:   func() (Source, error) { return viewSource{view: view}, nil },
		ReadView: func(context.Context) (*snapshot.View, error) { return nil, errAdmitted },
	})

	const limit = otherWatchersMax + members
	s.count.Store(limit - 1)
	if err := s.Watch(&apiv1.WatchRequest{}, noStream{}); err != errAdmitted {
		t.Errorf("Watch at the limit = %v, want it admitted", err)
	}
	s.count.Store(limit)
	if err := s.Watch(&apiv1.WatchRequest{}, noStream{}); reasonOf(err) != apiv1.ReasonOverloaded {
		t.Errorf("Watch over the limit = %v, want OVERLOADED", err)
	}
	if got := s.Stats(); got.Watchers != limit {
		t.Errorf("got %d watchers, want %d", got.Watchers, limit)
	}
}

// The cached encodings concatenate to a valid response, and each event is encoded only once.
func TestEncodedEventCache(t *testing.T) {
	w, ring := &encodedEventCache{}, &events.Ring{}
	e := &events.Event{
		Index: 7, Time: 1e12, Type: events.Placed, Now: placement.Settled, Identity: placement.Identity{Kind: "cart", Key: "1"}, Member: "m", Incarnation: 3, Epoch: 9,
		Reason: placement.ReasonRendezvous,
	}
	first, second := watchTypesOf(e)
	x := w.get(ring, 5, e, [2]apiv1.Event_Type{first, second})
	if w.get(ring, 5, e, [2]apiv1.Event_Type{first, second}) != x {
		t.Error("the event was encoded again, want the cached encoding")
	}
	if w.get(&events.Ring{}, 5, e, [2]apiv1.Event_Type{first, second}) == x || w.get(ring, 5+encodedEventsMax, e, [2]apiv1.Event_Type{first, second}) == x {
		t.Error("got the cached encoding for another ring or position, want a new one")
	}
	mark := &apiv1.WatchMark{Index: 8, Generation: 1, ServedBy: "s1"}
	b := appendMessage(appendPartial(append(append([]byte{}, x.parts[0]...), x.parts[1]...)), fieldMark, mark)
	got := &apiv1.WatchResponse{}
	if err := proto.Unmarshal(b, got); err != nil {
		t.Fatal(err)
	}
	want := &apiv1.WatchResponse{
		Events:  []*apiv1.Event{watchMessage(e, apiv1.Event_PLACED), watchMessage(e, apiv1.Event_SETTLED)},
		Partial: true, Mark: mark,
	}
	if !proto.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

// A filter matches an event only if all its conditions hold.
func TestWatchFilter_Wants(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "eu/1"}
	for _, tt := range []struct {
		req  *apiv1.WatchRequest
		t    apiv1.Event_Type
		id   placement.Identity
		m    placement.MemberID
		want bool
	}{
		{&apiv1.WatchRequest{}, apiv1.Event_PLACED, id, "m", true},
		{&apiv1.WatchRequest{}, apiv1.Event_LEADER_CHANGED, placement.Identity{}, "", true},
		{&apiv1.WatchRequest{Kind: "cart", Prefix: "eu/", Member: "m"}, apiv1.Event_PLACED, id, "m", true},
		{&apiv1.WatchRequest{Kind: "room"}, apiv1.Event_PLACED, id, "m", false},
		{&apiv1.WatchRequest{Prefix: "us/"}, apiv1.Event_PLACED, id, "m", false},
		{&apiv1.WatchRequest{Member: "n"}, apiv1.Event_PLACED, id, "m", false},
		{&apiv1.WatchRequest{Kind: "cart"}, apiv1.Event_MEMBER_JOINED, placement.Identity{}, "m", false},
		{&apiv1.WatchRequest{Kind: "cart"}, apiv1.Event_KIND_CHANGED, placement.Identity{Kind: "cart"}, "", true},
		{&apiv1.WatchRequest{Member: "m"}, apiv1.Event_MEMBER_JOINED, placement.Identity{}, "m", true},
		{&apiv1.WatchRequest{Member: "m"}, apiv1.Event_LOCK_GRANTED, placement.Identity{}, "", false},
		{&apiv1.WatchRequest{Kind: "cart", Prefix: "eu/", Member: "m"}, apiv1.Event_RETRY_THROTTLED, id, "m", true},
		{&apiv1.WatchRequest{Kind: "room"}, apiv1.Event_RETRY_THROTTLED, id, "m", false},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_BLOCK_ADDED}}, apiv1.Event_RETRY_THROTTLED, id, "m", false},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_SETTLED, apiv1.Event_REMOVED}}, apiv1.Event_SETTLED, id, "m", true},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_SETTLED, apiv1.Event_REMOVED}}, apiv1.Event_PLACED, id, "m", false},
	} {
		f, err := watchFilterOf(tt.req)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.wants(tt.t, tt.id, tt.m); got != tt.want {
			t.Errorf("filter %v matches %v of %v on %s: got %t, want %t", tt.req, tt.t, tt.id, tt.m, got, tt.want)
		}
	}
	for _, types := range [][]apiv1.Event_Type{{0}, {-1}, {8}, {eventTypeMax + 1}, {1 << 30}} {
		if _, err := watchFilterOf(&apiv1.WatchRequest{Types: types}); reasonOf(err) != apiv1.ReasonInvalidArgument {
			t.Errorf("types %v: got %v, want INVALID_ARGUMENT", types, err)
		}
	}
	for number := range apiv1.Event_Type_name {
		if apiv1.Event_Type(number) > eventTypeMax {
			t.Errorf("event type %d exceeds eventTypeMax", number)
		}
	}
}

// If one log entry ends an owner and places its identity again, the removal is sent before the new
// placement.
func TestWatcher_RemovalBeforeReplacement(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "1"}
	e := &events.Event{
		Index: 7, Type: events.Placed, Now: placement.Pending, Identity: id, Member: "b", Incarnation: 3, Epoch: 9,
		Cut: &events.Event{Index: 7, Type: events.Removed, Was: placement.Pending, Identity: id, Member: "a", Incarnation: 2, Epoch: 8},
	}
	for _, tt := range []struct {
		req  *apiv1.WatchRequest
		want string
	}{
		{&apiv1.WatchRequest{}, "REMOVED a 8 PLACED b 9 "},
		{&apiv1.WatchRequest{Member: "a"}, "REMOVED a 8 "},
		{&apiv1.WatchRequest{Member: "b"}, "PLACED b 9 "},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_REMOVED}}, "REMOVED a 8 "},
		{&apiv1.WatchRequest{Kind: "room"}, ""},
	} {
		filter, err := watchFilterOf(tt.req)
		if err != nil {
			t.Fatal(err)
		}
		w := &watcher{service: New(Config{}), filter: filter, ring: &events.Ring{}}
		if err := w.emit(1, e); err != nil {
			t.Fatal(err)
		}
		b := appendPartial(w.out)
		resp := &apiv1.WatchResponse{}
		if err := proto.Unmarshal(b, resp); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, x := range resp.Events {
			got += fmt.Sprintf("%v %s %d ", x.Type, x.Member, x.Epoch)
		}
		if got != tt.want || w.count != len(resp.Events) {
			t.Errorf("filter %v: got %q, want %q", tt.req, got, tt.want)
		}
	}
}
