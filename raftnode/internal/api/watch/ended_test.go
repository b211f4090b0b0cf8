package watch

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// endedMembers holds members that ended in one log entry, in the order of their events.
type endedMembers struct {
	ring *events.Ring
	at   events.Reading // position of the first event
	ends []events.Event
}

// endTogether ends members in one log entry. each is the number of identities per ended member, and
// others is the number owned by one more member that stays alive.
func endTogether(t *testing.T, members, each, others int) endedMembers {
	t.Helper()
	m, index := fsm.New(snapshot.Empty()), uint64(0)
	x := endedMembers{ring: &events.Ring{}}
	m.Observed = true
	apply := func(data []byte) *fsm.Output {
		index++
		out, err := m.Apply(index, 1, data)
		if err != nil {
			t.Fatal(err)
		}
		x.ring.Add([]*fsm.Output{out}, m.Publish())
		return out
	}
	do := func(n int, body func(i int) fsm.Body) (results []fsm.Result) {
		var commands [][]byte
		for i := range n {
			c, err := fsm.Encode(fsm.Command{Body: body(i)})
			if err != nil {
				t.Fatal(err)
			}
			commands = append(commands, c)
			if len(commands) == placement.BatchCommandsMax || i == n-1 {
				results = append(results, apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands)).Results...)
				commands = nil
			}
		}
		return results
	}
	// one kind per member, which determines the owners
	kind := func(i int) string { return fmt.Sprint("kind-", i) }
	apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "C", Seed: 1}))
	joined := do(members+1, func(i int) fsm.Body {
		return &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "h:1", Kinds: []string{kind(i)}}}
	})
	do(members*each, func(i int) fsm.Body {
		return &fsm.Place{Identity: placement.Identity{Kind: kind(i % members), Key: fmt.Sprint(i)}}
	})
	do(others, func(i int) fsm.Body {
		return &fsm.Place{Identity: placement.Identity{Kind: kind(members), Key: fmt.Sprint(i)}}
	})
	do(members, func(i int) fsm.Body { return &fsm.Expire{Incarnation: joined[i].Incarnation} })
	x.at, _ = x.ring.After(index - 1)
	x.ends = make([]events.Event, members)
	if n, _, ok := x.ring.Read(x.at, x.ends); n != members || !ok || x.ends[0].Type != events.MemberEnded || x.ends[0].Detail.Owned != uint32(each) {
		t.Fatalf("got events %+v, want %d member ends", x.ends, members)
	}
	return x
}

// watch runs an unfiltered watcher over all ends, and returns the owner of each placement that it
// reports.
func (x *endedMembers) watch(t *testing.T, s *Service, onEvent func()) map[placement.Identity]placement.MemberID {
	t.Helper()
	filter, err := watchFilterOf(&apiv1.WatchRequest{})
	if err != nil {
		t.Fatal(err)
	}
	w, all := &watcher{service: s, ring: x.ring, filter: filter}, map[placement.Identity]placement.MemberID{}
	for i := range x.ends {
		err := w.eachEnded(x.at+events.Reading(i), &x.ends[i], func(e *events.Event) error {
			all[e.Identity] = e.Member
			onEvent()
			return nil
		})
		if err != nil || w.lost {
			t.Fatalf("end %d of %d: got lost = %t, %v; want no loss", i+1, len(x.ends), w.lost, err)
		}
	}
	return all
}

// If a rack of members ends, the state is scanned once, not once per member or per watcher.
func TestEnded_ScansStateOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	took := func(members, watchers int) time.Duration {
		x := endTogether(t, members, 2, 50_000)
		least := time.Hour
		for range 5 { // take the fastest run, to exclude scheduling noise
			s, begin := New(Config{}), time.Now()
			for range watchers {
				if got := x.watch(t, s, func() {}); len(got) != 2*members {
					t.Fatalf("got %d placements, want %d", len(got), 2*members)
				}
			}
			least = min(least, time.Since(begin))
		}
		return least
	}
	one := took(1, 1)
	for _, n := range [][2]int{{1, 100}, {50, 1}} {
		if many := took(n[0], n[1]); many > 10*one {
			t.Errorf("one member and one watcher take %v, but %d and %d take %v; want at most 10 times as long", one, n[0], n[1], many)
		}
	}
}

// A slow watcher gets each placement exactly once, even if the cache entry is evicted or the
// placements exceed the cache's limit.
func TestEnded_SendsEachPlacementOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, n := range [][2]int{{1, 3*messageItemsMax + 1}, {3, 2 * messageItemsMax}, {2, endedPlacementsMax/2 + 1}} {
		x, s, count := endTogether(t, n[0], n[1], 100), New(Config{}), 0
		got := x.watch(t, s, func() {
			count++
			if count%messageItemsMax == 0 {
				s.ended.list = nil
			}
		})
		if len(got) != n[0]*n[1] || count != len(got) {
			t.Errorf("got %d placements in %d events, want %d in as many", len(got), count, n[0]*n[1])
		}
		for id, member := range got {
			if "kind-"+string(member[1:]) != id.Kind {
				t.Fatalf("%v was reported for %s, which did not own it", id, member)
			}
		}
	}
}

// A watcher with EndsByMember gets every member's end after a rack failure without a scan, however
// many placements they owned.
func TestEndsByMember_NeedsNoScan(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const members = events.ViewsMax + 1
	x, s := endTogether(t, members, endedPlacementsMax/members+1, 0), New(Config{})
	filter, err := watchFilterOf(&apiv1.WatchRequest{EndsByMember: true})
	if err != nil {
		t.Fatal(err)
	}
	w := &watcher{service: s, ring: x.ring, filter: filter}
	for i := range x.ends {
		if err := w.emit(x.at+events.Reading(i), &x.ends[i]); err != nil {
			t.Fatal(err)
		}
	}
	if w.lost || w.count != members || len(s.ended.list) != 0 {
		t.Errorf("%d member ends gave %d events, lost = %t and %d scans; want one event each, no loss and no scan", members, w.count, w.lost, len(s.ended.list))
	}
}

// A cache entry lives while it is used, and then expires even if no other member ends.
func TestEndedCache_Expires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all endedMemberCache
		x := endTogether(t, 1, 1, 0)
		found := all.get(x.ring, x.at, x.ends[0].Index)
		for range 3 {
			time.Sleep(endedCacheTTL - time.Second)
			if all.get(x.ring, x.at, x.ends[0].Index) != found {
				t.Fatal("the cache dropped an entry that is in use")
			}
		}
		synctest.Sleep(endedCacheTTL)
		if len(all.list) != 0 {
			t.Errorf("%d entries remain after the TTL, want 0", len(all.list))
		}
	})
}

// The cache is bounded, but large entries do not evict each other. Otherwise two watchers would
// cause a scan for every message.
func TestEndedCache_KeepsLargeEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var all endedMemberCache
	var ends []endedMembers
	var found []*endedEntry
	for range events.ViewsMax {
		x := endTogether(t, 1, 1, 0)
		ends, found = append(ends, x), append(found, all.get(x.ring, x.at, x.ends[0].Index))
		found[len(found)-1].placements = endedPlacementsMax // as if the member had owned that many
	}
	for i, x := range ends {
		if all.get(x.ring, x.at, x.ends[0].Index) != found[i] {
			t.Errorf("the entry of member %d was evicted, want it cached", i)
		}
	}
	x := endTogether(t, 1, 1, 0)
	all.get(x.ring, x.at, x.ends[0].Index)
	if len(all.list) != events.ViewsMax {
		t.Errorf("the cache has %d entries, want %d", len(all.list), events.ViewsMax)
	}
}

// If the filter excludes a member's end, that event cannot stand for the member's placements.
func TestEndsByMember_Filtered(t *testing.T) {
	for _, x := range []struct {
		request *apiv1.WatchRequest
		want    int
	}{
		{&apiv1.WatchRequest{}, 1},
		{&apiv1.WatchRequest{Kind: "kind-0"}, 2},
		{&apiv1.WatchRequest{Prefix: "0"}, 1},
		{&apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_SETTLED, apiv1.Event_UNSETTLED, apiv1.Event_REMOVED}}, 2},
	} {
		e := endTogether(t, 1, 2, 0)
		x.request.EndsByMember = true
		filter, err := watchFilterOf(x.request)
		if err != nil {
			t.Fatal(err)
		}
		w := &watcher{service: New(Config{}), ring: e.ring, filter: filter}
		for i := range e.ends {
			if err := w.emit(e.at+events.Reading(i), &e.ends[i]); err != nil {
				t.Fatal(err)
			}
		}
		if w.count != x.want || w.lost {
			t.Errorf("%v: %d events, want %d", x.request, w.count, x.want)
		}
	}
}
