package pastevents

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/watch"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// log feeds a store one entry a second.
type log struct {
	Store
	index uint64
}

func timeAt(index uint64) uint64 { return 1_800_000_000_000 + 1000*index }

func (l *log) apply(entry ...events.Event) {
	l.index++
	for _, e := range entry {
		e.Index, e.Time = l.index, timeAt(l.index)
		l.Record(&e)
	}
	l.Advance(l.index, timeAt(l.index))
}

func (l *log) skip(entries uint64) {
	l.index += entries
	l.Skip(l.index, timeAt(l.index))
}

func (l *log) list(req *apiv1.ListEventsRequest, since time.Duration) *apiv1.ListEventsResponse {
	matches, err := watch.Matcher(&apiv1.WatchRequest{Kind: req.Kind, Member: req.Member, Types: req.Types}, access.Caller{})
	if err != nil {
		panic(err)
	}
	q := Query{Since: since, LastIndex: l.index, Limit: req.Limit, Matches: matches, Kind: req.Kind, Member: req.Member}
	if q.Limit == 0 {
		q.Limit = math.MaxUint32
	}
	return l.List(q)
}

func (l *log) all() *apiv1.ListEventsResponse { return l.list(&apiv1.ListEventsRequest{}, 0) }

func (l *log) save(t testing.TB) []byte {
	var file bytes.Buffer
	if err := l.Save(&file, "cluster"); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func memberEvent(t events.Type, cause fsm.Cause, m placement.Member) events.Event {
	m.ID = "m1"
	return events.Event{Type: t, Cause: cause, Member: m.ID, Detail: &events.Detail{Member: &m}}
}

func requested(e events.Event) events.Event {
	e.Request = snapshot.RequestID{1}
	return e
}

var (
	join    = requested(memberEvent(events.MemberJoined, fsm.CauseJoin, placement.Member{State: placement.MemberLive}))
	crash   = memberEvent(events.MemberEnded, fsm.CauseExpire, placement.Member{State: placement.MemberExpired})
	linger  = memberEvent(events.MemberChanged, fsm.CauseCordon, placement.Member{State: placement.MemberLive, Cordoned: true})
	elect   = events.Event{Type: events.LeaderChanged, Detail: &events.Detail{Server: "s1", Term: 2}}
	setKind = events.Event{
		Type: events.KindChanged, Identity: placement.Identity{Kind: "cart"}, Detail: &events.Detail{Settings: &fsm.SettingsChange{}},
	}
)

// summary returns the log indexes of a list's events and gaps.
func summary(list *apiv1.ListEventsResponse) string {
	var parts []string
	for _, e := range list.Events {
		parts = append(parts, fmt.Sprint(e.Index))
	}
	for _, g := range list.Gaps {
		parts = append(parts, fmt.Sprintf("(%d,%d]", g.AfterIndex, g.LastIndex))
	}
	if list.More {
		parts = append(parts, "more")
	}
	return strings.Join(parts, " ")
}

func want(t *testing.T, what string, list *apiv1.ListEventsResponse, expected string) {
	t.Helper()
	if got := summary(list); got != expected {
		t.Errorf("%s: got %.200q, want %q", what, got, expected)
	}
}

func TestStore_CrashLoopKeepsCommands(t *testing.T) {
	var l log
	l.apply(setKind, join, requested(linger), requested(crash))
	for range queueEventsMax + 1 {
		l.apply(join, linger, crash, elect)
	}
	list := l.all()
	var oldest []string
	for _, e := range list.Events[:3] {
		oldest = append(oldest, fmt.Sprint(e.Index, " ", e.Type))
	}
	if expected := []string{"1 KIND_CHANGED", "1 MEMBER_CORDONED", "1 MEMBER_EXPIRED"}; !slices.Equal(oldest, expected) {
		t.Errorf("got the oldest events %q, want %q", oldest, expected)
	}
	if got := len(list.Events); got != 3+2*queueEventsMax || len(list.Gaps) != 1 {
		t.Errorf("got %d events and the gaps %v, want the commands, two full queues and one gap", got, list.Gaps)
	}
	want(t, "the kind", l.list(&apiv1.ListEventsRequest{Kind: "cart"}, 0), "1")
	want(t, "departures", l.list(&apiv1.ListEventsRequest{Types: []apiv1.Event_Type{apiv1.Event_MEMBER_LEFT}}, 0), "(0,10925]")
	want(t, "the newest", l.list(&apiv1.ListEventsRequest{Limit: 1}, 0), "16386 more")
}

func TestStore_OmitsIdentitiesAndLocks(t *testing.T) {
	var l log
	block := func(s snapshot.Subject) events.Event {
		return events.Event{Type: events.BlockAdded, Detail: &events.Detail{Block: &fsm.BlockChange{Block: snapshot.Block{Subject: s}}}}
	}
	l.apply(block(snapshot.Subject{Identity: placement.Identity{Kind: "cart", Key: "1"}}))
	l.apply(events.Event{Type: events.SessionOpened, Detail: &events.Detail{Session: 1}})
	l.apply(block(snapshot.Subject{Member: "m1"}))
	want(t, "all", l.all(), "3")
}

func TestList_SinceAndGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l log
		l.skip(10)
		l.apply(elect)
		l.skip(5)
		l.skip(5)
		l.apply(join)
		l.apply(crash)
		all := &apiv1.ListEventsRequest{}
		want(t, "all", l.all(), "11 22 23 (0,10] (11,21]")
		want(t, "12s", l.list(all, 12*time.Second), "11 22 23 (11,21]")
		want(t, "1s", l.list(all, time.Second), "22 23")
		want(t, "the longest period", l.list(all, math.MaxInt64), "11 22 23 (0,10] (11,21]")
		want(t, "limit 2", l.list(&apiv1.ListEventsRequest{Limit: 2}, 0), "22 23 more")
		want(t, "placements", l.list(&apiv1.ListEventsRequest{Types: []apiv1.Event_Type{apiv1.Event_PLACED}}, 0), "")
		time.Sleep(time.Hour)
		want(t, "1m of an idle cluster", l.list(all, time.Minute), "")
		for range 2 * gapsMax {
			l.skip(1)
			l.apply()
		}
		if gaps := l.all().Gaps; len(gaps) != gapsMax || gaps[0].AfterIndex != 0 {
			t.Errorf("got %d gaps, the first %v; want %d, the first from the start", len(gaps), gaps[0], gapsMax)
		}
	})
}

func TestFile_ReplayContinuesIt(t *testing.T) {
	var original, restarted log
	original.skip(3)
	for range queueEventsMax {
		original.apply(join, crash)
	}
	original.apply(join, setKind, elect)
	// An entry is half applied when the file is written.
	half := crash
	half.Index, half.Time = original.index+1, timeAt(original.index+1)
	original.Record(&half)
	file := original.save(t)
	original.apply(elect)

	if err := restarted.Load(file, "cluster"); err != nil {
		t.Fatal(err)
	}
	restarted.skip(original.index - 2) // the snapshot is older than the file
	restarted.apply(join, setKind, elect)
	restarted.apply(crash, elect)
	if got, expected := restarted.all(), original.all(); !proto.Equal(got, expected) {
		t.Errorf("got %d events and the gaps %v, want the same %d and %v", len(got.Events), got.Gaps, len(expected.Events), expected.Gaps)
	}
}

func TestFile_DamageCostsOnlyAGap(t *testing.T) {
	var original log
	original.apply(elect, join)
	file := original.save(t)
	check := func(what string, damaged []byte, cluster string) {
		var l log
		if err := l.Load(damaged, cluster); err == nil {
			t.Errorf("%s: got no error", what)
		}
		l.skip(1)
		l.apply(crash)
		want(t, what, l.all(), "2 (0,1]")
	}
	check("another cluster", file, "restored")
	for i := range file {
		check(fmt.Sprint("truncated to ", i), file[:i], "cluster")
		flipped := slices.Clone(file)
		flipped[i] ^= 1
		check(fmt.Sprint("a bit of byte ", i), flipped, "cluster")
	}
}

// The file of the first version must open in every later one.
func TestFile_Version1(t *testing.T) {
	const file = "berth events 1\n" + `{"cluster":"cluster","end":{"index":4,"time":1800000004000},` +
		`"evicted":[{"index":0,"time":0},{"index":0,"time":0},{"index":0,"time":0}],` +
		`"gaps":[{"after":{"index":0,"time":0},"last":{"index":3,"time":1800000003000}}]}` + "\n" +
		"\x1a\b\x04\x12\x06\b\x84\xa4\xa7\xda\x06\x18PJ\x04none\xa2\x01\x02s1\xa8\x01\x02" + "\x86\xd2\x94\x1e"
	l := log{index: 4}
	if err := l.Load([]byte(file), "cluster"); err != nil {
		t.Fatal(err)
	}
	want(t, "all", l.all(), "4 (0,3]")
}

// fill fills each queue to both of its limits, twice over.
func (l *log) fill() {
	const padding = 185 // brings an event to about queueBytesMax / queueEventsMax
	caller := strings.Repeat("x", padding)
	for range 2 * queueEventsMax {
		entry := []events.Event{requested(linger), join, elect}
		entry[0].Caller, entry[1].Caller = caller, caller
		l.apply(entry...)
	}
}

func TestStore_Limits(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	var l log
	before := heap()
	l.fill()
	used := heap() - before
	t.Logf("the queues take %.1f MiB of heap, and hold %d and %d bytes", float64(used)/(1<<20), l.queues[commands].bytes, l.queues[members].bytes)
	if used > 16<<20 {
		t.Errorf("the queues take %d bytes, want at most 16 MiB", used)
	}
	if size := len(l.save(t)); size > FileBytesMax {
		t.Errorf("the file has %d bytes, want at most %d", size, FileBytesMax)
	}
	if list := l.all(); proto.Size(list) > 4<<20 || !list.More {
		t.Errorf("got a response of %d bytes, and more = %v; want at most gRPC's 4 MiB, and true", proto.Size(list), list.More)
	}
	huge := placement.Member{State: placement.MemberLive, Kinds: slices.Repeat([]string{strings.Repeat("k", 64)}, placement.MemberKindsMax)}
	for range 200 {
		l.apply(memberEvent(events.MemberJoined, fsm.CauseJoin, huge))
	}
	if q := &l.queues[members]; q.bytes > queueBytesMax || len(q.records) > 64 {
		t.Errorf("got %d events of %d bytes, want at most %d bytes", len(q.records), q.bytes, queueBytesMax)
	}
}

// Every server applies the same entry, so a panic here would stop the whole cluster, also after a restart.
func TestRecord_EventThatCannotBeEncodedIsAGap(t *testing.T) {
	var l log
	l.apply(memberEvent(events.MemberJoined, fsm.CauseJoin, placement.Member{}))
	invalid := memberEvent(events.MemberJoined, fsm.CauseJoin, placement.Member{})
	invalid.Member, invalid.Detail.Member.ID = "\xff", "\xff"
	l.apply(invalid)
	got := l.all()
	if len(got.Events) != 1 || len(got.Gaps) != 1 || got.Gaps[0].LastIndex != 2 {
		t.Errorf("got %v, want the first event, and a gap for the second", got)
	}
}
