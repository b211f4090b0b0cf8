package snapshot

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/berth/berth/placement"
)

// manyMembers returns a view with n live members.
func manyMembers(n int) *View {
	e := NewEditor(Empty())
	e.SetPosition(1, 1)
	e.SetCluster(Cluster{ID: "c", Seed: 99, FeatureLevel: 1})
	for _, k := range []string{"cart", "room"} {
		if err := e.AddKind(k); err != nil {
			panic(err)
		}
	}
	for i := range n {
		e.SetPosition(uint64(i+2), 1)
		e.Join(member(fmt.Sprintf("m%07d", (i*7919)%n), placement.Incarnation(i+1)))
	}
	return e.Publish()
}

// The roster is the same whether the members joined one by one or were decoded from a snapshot.
func TestDecode_KeepsRosterOrder(t *testing.T) {
	v := manyMembers(2000)
	got := recode(t, v).Roster
	if got.Len() != 2000 {
		t.Fatalf("got %d members, want 2000", got.Len())
	}
	for i, m := range v.Roster.All() {
		if g := got.All()[i]; g.ID != m.ID || g.Incarnation != m.Incarnation {
			t.Fatalf("member %d is %s after decoding, want %s", i, g.ID, m.ID)
		}
		if got.Find(m.ID) == nil {
			t.Fatalf("%s is not found", m.ID)
		}
	}
}

// After a total outage, all members end and rejoin together. The cost must not be quadratic in
// their number, and views published in between must not change.
func TestEditor_MemberChurnAllocatesLittle(t *testing.T) {
	const members, change = 10_000, 1000
	v := manyMembers(members)
	e := NewEditor(v)
	e.SetPosition(members+2, 1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range change {
		e.End(placement.Incarnation(i+1), placement.MemberExpired)
		e.Join(member(fmt.Sprintf("n%07d", i), placement.Incarnation(members+i+1)))
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / change; each > 10<<10 {
		t.Errorf("replacing a member allocates %d bytes with %d members, want at most 10 KiB", each, members)
	}
	next := e.Publish()
	e.End(members+1, placement.MemberExpired)
	for name, tt := range map[string]struct {
		view      *View
		old, come bool
	}{"before": {v, true, false}, "after": {next, false, true}} {
		if tt.view.Roster.Len() != members || (tt.view.Roster.Find("m0000000") != nil) != tt.old || (tt.view.Roster.Find("n0000000") != nil) != tt.come {
			t.Errorf("the view published %s the changes was modified: it has %d members", name, tt.view.Roster.Len())
		}
	}
}

// BenchmarkDecode_Members measures the cost of decoding one member, which must not grow with their
// number.
func BenchmarkDecode_Members(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var file bytes.Buffer
			if err := manyMembers(n).Encode(&file); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if _, err := Decode(bytes.NewReader(file.Bytes())); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/member")
		})
	}
}
