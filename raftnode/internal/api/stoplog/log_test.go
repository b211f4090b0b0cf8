package stoplog

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/events"
)

func removal(key string, index uint64) *events.Event {
	return &events.Event{
		Index: index, Time: 1.8e12, Type: events.Removed, Cause: fsm.CauseRelease, Identity: placement.Identity{Kind: "cart", Key: key},
		Member: "shop-12", Incarnation: 1 << 40, Epoch: 1 << 40,
	}
}

func newFollower(t testing.TB, mebibytes int) *follower {
	return &follower{log: New(t.TempDir(), mebibytes), onLoss: func(err error) { t.Fatal(err) }}
}

func history(t testing.TB, f *follower, key string) *apiv1.HistoryResponse {
	t.Helper()
	f.flush()
	h := &apiv1.HistoryResponse{Read: &apiv1.Read{Index: math.MaxUint64}}
	if err := f.log.Extend(t.Context(), h, placement.Identity{Kind: "cart", Key: key}, 2); err != nil {
		t.Fatal(err)
	}
	return h
}

func size(l *Log) (total int64) {
	files, _ := l.files()
	for _, f := range files {
		total += f.size
	}
	return total
}

func TestLog_KeepsNewestWithinLimit(t *testing.T) {
	f := newFollower(t, 1)
	f.write(removal("old", 1))
	for index := range uint64(20_000) {
		f.write(removal("busy", index))
	}
	if h := history(t, f, "busy"); !h.More || len(h.Events) != 2 || h.Events[1].Index != 19_999 {
		t.Errorf("got %v, want the newest two events", h)
	}
	if h, total := history(t, f, "old"), size(f.log); len(h.Events) > 0 || total > 1<<20 || total < 3<<18 {
		t.Errorf("got %v in %d bytes, want no event in almost 1 MiB", h, total)
	}
}

// A crash leaves truncated lines and zeros, and the replay after it repeats events.
func TestLog_AfterCrash(t *testing.T) {
	const key = " é/ x"
	f := newFollower(t, 1)
	line := appendLine(nil, apimsg.PlacementEvent(removal(key, 1)), 1)
	for n := range line {
		f.pending = append(f.pending, line[:n]...)
	}
	f.pending = append(f.pending, make([]byte, 2*bufferBytes)...)
	want := removal(key, 2)
	want.Caller, want.Request[0] = "alice", 1
	f.write(want)
	f.write(want)
	f.write(removal(key+"y", 3))
	if h := history(t, f, key); len(h.Events) != 1 || !proto.Equal(h.Events[0], apimsg.PlacementEvent(want)) {
		t.Errorf("got %v, want only %v", h, want)
	}
}

// BenchmarkLog_Hour finds the first event of an hour with 1,000 releases a second.
func BenchmarkLog_Hour(b *testing.B) {
	f := newFollower(b, 512)
	f.write(removal("old", 1))
	for index := range uint64(3600 * 1000) {
		f.write(removal("123e4567-e89b-12d3-a456-426614174000", 1e8+index))
	}
	for b.Loop() {
		if h := history(b, f, "old"); len(h.Events) != 1 {
			b.Fatalf("got %v, want one event", h)
		}
	}
	b.ReportMetric(float64(size(f.log)>>20), "MiB")
}

// A member that leaves releases all its placements in a burst.
func TestFollower_ReleaseAllocatesNothing(t *testing.T) {
	f, e := newFollower(t, 1), removal("1", 1)
	got := testing.AllocsPerRun(100, func() {
		f.pending = f.pending[:0]
		f.write(e)
	})
	if got != 0 {
		t.Errorf("got %v allocations for each event, want 0", got)
	}
}

func TestParseLine_RejectsExtraField(t *testing.T) {
	if e := parseLine(placement.Identity{}, "1\t1\t1\t1\tm1\textra\tevict\tremove\t\talice\t\tSTOPPING"); e != nil {
		t.Errorf("got %v, want no event", e)
	}
}
