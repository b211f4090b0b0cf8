package fsm

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Extreme epochs and incarnations are rejected like any other wrong value, and extreme log
// positions are accepted.
func TestMachine_ExtremeNumbers(t *testing.T) {
	const most = math.MaxUint64
	a := newApplier(t)
	inc := a.one(Command{Body: &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}, Capacity: math.MaxUint32, Weight: placement.WeightMax}}}).Incarnation
	epoch := a.one(Command{Body: &Place{Identity: cart1}}).Entry.Epoch
	for _, tt := range []struct {
		body Body
		want placement.Verdict
	}{
		{&Confirm{cart1, inc, most}, placement.EpochMismatch}, {&Confirm{cart1, most, epoch}, placement.NotOwner}, {&Confirm{cart1, inc, 1}, placement.EpochMismatch},
		{&Fail{Identity: cart1, Epoch: most}, placement.EpochMismatch}, {&Release{cart1, most, most, placement.Failure{}}, placement.EpochMismatch}, {&Evict{Identity: cart1, Epoch: most}, placement.EpochMismatch},
		{&Move{cart1, most, "m1"}, placement.EpochMismatch}, {&Leave{most}, placement.MemberGone}, {&Expire{most}, placement.MemberGone}, {&Drain{most, true, 0}, placement.MemberGone},
		{&SetFeatureLevel{math.MaxUint32}, placement.LevelNotReached},
		{&SetKind{Kind: "cart", Settings: placement.KindSettings{MemberCapacity: math.MaxUint32, ConfirmMs: placement.ConfirmMsMax}}, placement.Done},
		{&Block{Subject: snapshot.Subject{Member: "m2"}, Until: most}, placement.Done}, {&Block{Subject: snapshot.Subject{Member: "m3"}, Until: 1}, placement.Done}, {&Block{Subject: snapshot.Subject{Member: "m4"}, Lasts: most}, placement.Done},
	} {
		if r := a.one(Command{Body: tt.body}); r.Verdict != tt.want {
			t.Errorf("%T %+v: %v, want %v", tt.body, tt.body, r.Verdict, tt.want)
		}
	}
	retry := Command{Request: snapshot.RequestID{1}, Since: most, Again: true, Body: &Place{Identity: cart1}}
	if r := a.one(retry); r.Verdict != placement.Already {
		t.Errorf("retry with the largest Since: got %v, want Already", r.Verdict)
	}
	b, err := Encode(Command{Body: &Place{Identity: placement.Identity{Kind: "cart", Key: "2"}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{1 << 62, most - 1, most} {
		out, err := a.m.Apply(index, most, AppendEntry(nil, Batch{Term: most, Barrier: index - 1, Time: most}, [][]byte{b}))
		if err != nil || !out.Results[0].Verdict.OK() {
			t.Fatalf("Apply at index %d = %+v, %v; want success", index, out, err)
		}
	}
	v := recode(t, a.m.Publish())
	if v.Index != most || v.Time != most || v.BlockCount() != 0 || v.Digest() != v.RecomputeDigest() {
		t.Errorf("got index %d, time %d and %d blocks; want MaxUint64, MaxUint64, 0 and a consistent digest", v.Index, v.Time, v.BlockCount())
	}
	if _, err := a.m.Apply(0, most, nil); err == nil {
		t.Error("Apply at index 0 succeeded, want an error")
	}
}

func TestMachine_HostileKeys(t *testing.T) {
	a := newApplier(t)
	a.one(Command{Body: &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart", strings.Repeat("k", placement.KindBytesMax)}}}})
	longest := placement.Identity{Kind: strings.Repeat("k", placement.KindBytesMax), Key: strings.Repeat("ü", placement.KeyBytesMax/2)}
	for _, id := range []placement.Identity{
		longest, {Kind: "cart", Key: "a/b//c/"}, {Kind: "cart", Key: "日本語 🙂"}, {Kind: "cart", Key: "\u202egnp.exe"}, {Kind: "cart", Key: "<script>'\"&%00"}, {Kind: "cart", Key: "/"},
	} {
		r := a.one(Command{Body: &Place{Identity: id}})
		if e, _ := recode(t, a.m.Publish()).Lookup(id); r.Verdict != placement.Done || e != r.Entry {
			t.Errorf("%q: got %v and %+v after decoding, want Done and %+v", id, r.Verdict, e, r.Entry)
		}
		a.one(Command{Body: &Block{Subject: snapshot.Subject{Identity: id}}})
		if b, ok := recode(t, a.m.Publish()).Block(snapshot.Subject{Identity: id}); !ok || b.Identity != id {
			t.Errorf("got block %+v after decoding, want one of %q", b, id)
		}
	}
	for _, key := range []string{"", "\x00", "a\x00b", "\xff", "a\nb", "\u0085", longest.Key + "x"} {
		id := placement.Identity{Kind: "cart", Key: key}
		for _, body := range []Body{&Place{Identity: id}, &Block{Subject: snapshot.Subject{Identity: id}}, &Move{Identity: id, To: "m1"}} {
			if _, err := Encode(Command{Body: body}); err == nil {
				t.Errorf("Encode(%T) accepted the key %q, want an error", body, key)
			}
		}
	}
}

// A million members join and leave. Memory is bounded by the live members, and the cost per member
// is constant.
func TestMachine_MemberChurnIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	a := newApplier(t)
	total, perEntry := longtest.Rounds(1_000_000, 100_000), 64
	heap := func() uint64 {
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return s.HeapAlloc
	}
	var joins [100][]byte
	for i := range joins {
		var err error
		if joins[i], err = Encode(Command{Body: &Join{placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "h:1", Kinds: []string{"cart"}}}}); err != nil {
			t.Fatal(err)
		}
	}
	var begun uint64
	for n := 0; n < total; n += perEntry {
		a.index++
		// A Join's incarnation can be computed in advance: it is the epoch of its log position.
		var commands [][]byte
		for i := range perEntry {
			leave, err := Encode(Command{Body: &Leave{placement.Incarnation(placement.MakeEpoch(0, a.index, 2*i))}})
			if err != nil {
				t.Fatal(err)
			}
			commands = append(commands, joins[i%len(joins)], leave)
		}
		out, err := a.m.Apply(a.index, 1, AppendEntry(nil, Batch{Term: 1, Barrier: a.index - 1}, commands))
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range out.Results {
			if r.Verdict != placement.Done {
				t.Fatalf("entry %d, command %d: got %v, want Done", a.index, i, r.Verdict)
			}
		}
		a.m.Publish()
		if n == 10*perEntry {
			begun = heap()
		}
	}
	if end := heap(); end > begun+8<<20 {
		t.Errorf("the heap grew from %d to %d bytes over %d members, want at most 8 MiB more", begun, end, total)
	}
	v := a.m.Publish()
	if n := v.Roster.Len(); n != 0 || a.m.aliveCount != 0 {
		t.Errorf("got %d members in the roster and %d counted, want 0", n, a.m.aliveCount)
	}
}

// A client that may place identities may also save a snapshot, which reveals the hash seed.
// Identities chosen to collide in one bucket must not crash a server.
func TestMachine_HashCollisions(t *testing.T) {
	m := New(snapshot.Empty())
	if _, err := m.Apply(1, 1, EncodeStart(Start{ClusterID: "C", Seed: 0x1234567890abcdef})); err != nil {
		t.Fatal(err)
	}
	a := &applier{t: t, m: m, index: 1}
	a.one(Command{Body: &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}})
	seed := recode(t, m.Publish()).Cluster.Seed // as in the output of berth snapshot save
	var ids []placement.Identity
	for i := 0; len(ids) < 200; i++ {
		key := fmt.Sprintf("%08d", i) + strings.Repeat("x", placement.KeyBytesMax-8)
		if xxh3.HashStringSeed(key, seed)&(1<<10-1) == 0 { // the hash for the first kind
			ids = append(ids, placement.Identity{Kind: "cart", Key: key})
			a.one(Command{Body: &Place{Identity: ids[len(ids)-1]}})
		}
	}
	v := m.Publish()
	for _, v := range []*snapshot.View{v, recode(t, v)} {
		for _, id := range ids {
			if e, _ := v.Lookup(id); e.Phase != placement.Pending {
				t.Fatalf("%.8s is %v, want Pending", id.Key, e.Phase)
			}
		}
	}
	if got := recode(t, v).Digest(); got != v.Digest() {
		t.Errorf("digest after decoding = %v, want %v", got, v.Digest())
	}
}
