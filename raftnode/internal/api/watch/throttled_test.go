package watch

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// RETRY_THROTTLED matches filters for its identity or for the member of the last crash, and no
// others. The accompanying block event has no member.
func TestWatcher_FiltersRetryThrottled(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "eu/1"}
	block := &fsm.BlockChange{Crashes: 4, Block: snapshot.Block{
		Subject: snapshot.Subject{Identity: id}, By: fsm.BlockedByCrashes, Reason: "crash 4 in a row on m: crashed: bang", Since: 1_000_000, Until: 1_002_000,
	}}
	e := &events.Event{Index: 7, Time: 1_000_000, Type: events.BlockAdded, Cause: fsm.CauseRelease, Detail: &events.Detail{Block: block}}
	throttled := *e
	throttled.Type, throttled.Identity, throttled.Member, throttled.Incarnation, throttled.Epoch = events.RetryThrottled, id, "m", 3, 9
	throttled.Failure = placement.Failure{Code: placement.FailureCrash, Text: "bang"}
	at := func(ms int64) *timestamppb.Timestamp { return timestamppb.New(time.UnixMilli(ms)) }
	want := &apiv1.Event{
		Index: 7, Time: at(1_000_000), Type: apiv1.Event_RETRY_THROTTLED, Kind: "cart", Key: "eu/1", Member: "m", Incarnation: 3, Epoch: 9, Cause: "release",
		Reason: "crash 4 in a row on m: crashed: bang", Failure: "crashed: bang", Crashes: 4, Until: at(1_002_000),
	}
	for _, tt := range []struct {
		req  *apiv1.WatchRequest
		want string
	}{
		{&apiv1.WatchRequest{}, "BLOCK_ADDED RETRY_THROTTLED "},
		{&apiv1.WatchRequest{Kind: "cart", Prefix: "eu/"}, "BLOCK_ADDED RETRY_THROTTLED "},
		{&apiv1.WatchRequest{Member: "m"}, "RETRY_THROTTLED "},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_RETRY_THROTTLED}}, "RETRY_THROTTLED "},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_BLOCK_ADDED, apiv1.Event_BLOCK_REMOVED}}, "BLOCK_ADDED "},
		{&apiv1.WatchRequest{Member: "n"}, ""},
		{&apiv1.WatchRequest{Prefix: "us/"}, ""},
	} {
		filter, err := watchFilterOf(tt.req)
		if err != nil {
			t.Fatal(err)
		}
		w := &watcher{service: New(Config{}), filter: filter, ring: &events.Ring{}}
		for i, e := range []*events.Event{e, &throttled} {
			if err := w.emit(events.Reading(i), e); err != nil {
				t.Fatal(err)
			}
		}
		b := appendPartial(w.out)
		resp, got := &apiv1.WatchResponse{}, ""
		if err := proto.Unmarshal(b, resp); err != nil {
			t.Fatal(err)
		}
		for _, x := range resp.Events {
			got += fmt.Sprint(x.Type, " ")
			if x.Type == want.Type && !proto.Equal(x, want) {
				t.Errorf("got event %v, want %v", x, want)
			}
		}
		if got != tt.want {
			t.Errorf("filter %v: got %q, want %q", tt.req, got, tt.want)
		}
	}
}

// In a snapshot, only the blocks created by crash loops represent throttled retries.
func TestStateScan_CrashLoopBlocks(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	put := func(by string, s snapshot.Subject) {
		if err := e.PutBlock(snapshot.Block{Subject: s, By: by, Since: 1, Until: 2000}); err != nil {
			t.Fatal(err)
		}
	}
	cart := func(key string) snapshot.Subject {
		return snapshot.Subject{Identity: placement.Identity{Kind: "cart", Key: key}}
	}
	put(fsm.BlockedByCrashes, cart("eu/1"))
	put(fsm.BlockedByCrashes, cart("us/1"))
	put(fsm.BlockedByCrashes, snapshot.Subject{Member: "m"})
	put("ops", cart("eu/2"))
	v := e.Publish()
	throttled := []apiv1.Event_Type{apiv1.Event_RETRY_THROTTLED}
	for _, tt := range []struct {
		req  *apiv1.WatchRequest
		want string
	}{
		{&apiv1.WatchRequest{}, "m eu/1 eu/2 us/1 "},
		{&apiv1.WatchRequest{Types: throttled}, "eu/1 us/1 "},
		{&apiv1.WatchRequest{Types: throttled, Kind: "cart", Prefix: "eu/"}, "eu/1 "},
		{&apiv1.WatchRequest{Types: throttled, Kind: "room"}, ""},
		// a block does not record the member of the crash
		{&apiv1.WatchRequest{Types: throttled, Member: "m"}, ""},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_PLACED}}, ""},
	} {
		filter, err := watchFilterOf(tt.req)
		if err != nil {
			t.Fatal(err)
		}
		s, got := &stateScan{filter: filter, classes: filter.classes()}, ""
		for len(s.classes) > 0 {
			for _, r := range s.page(v) {
				got += r.Block.GetMember() + r.Block.GetKey() + " "
			}
		}
		if got != tt.want {
			t.Errorf("filter %v: got %q, want %q", tt.req, got, tt.want)
		}
	}
}
