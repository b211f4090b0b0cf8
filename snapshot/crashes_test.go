package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// stepCrashes adds and removes crash records in the editor and the model.
func (m *model) stepCrashes(rng *rand.Rand, e *Editor, keys []placement.Identity) {
	id := keys[rng.IntN(20)]
	switch rng.IntN(4) {
	case 0:
		c := Crash{Identity: id, Count: 1 + rng.Uint32N(12), Last: rng.Uint64N(10_000)}
		e.PutCrash(c)
		m.crashes[id] = c
	case 1:
		e.DropCrash(id)
		delete(m.crashes, id)
	}
}

func (m *model) checkCrashes(t *testing.T, v *View) {
	t.Helper()
	n := 0
	for c := range v.Crashes() {
		n++
		if m.crashes[c.Identity] != c {
			t.Fatalf("at index %d: the crash %+v, want %+v", v.Index, c, m.crashes[c.Identity])
		}
		if got, ok := v.Crash(c.Identity); !ok || got != c {
			t.Fatalf("at index %d: Crash(%v) = %+v, %t; want %+v", v.Index, c.Identity, got, ok, c)
		}
	}
	if n != len(m.crashes) || v.CrashCount() != n {
		t.Fatalf("at index %d: %d crashes are listed, %d counted, want %d", v.Index, n, v.CrashCount(), len(m.crashes))
	}
}

func crashed(key string, count uint32, last uint64) Crash {
	return Crash{placement.Identity{Kind: "cart", Key: key}, count, last, ""}
}

// Crash records expire on time, a few per call, in a deterministic order, and leave no trace in the
// digest.
func TestEditor_CrashesExpire(t *testing.T) {
	e := newTestEditor()
	for i := range 10 {
		e.PutCrash(crashed(fmt.Sprint(i), 1+uint32(i%3), uint64(i%3*500)))
	}
	e = NewEditor(recode(t, e.Publish())) // the order must survive a reload
	for _, tt := range []struct {
		at   uint64
		n    int
		left int
	}{{599_999, 10, 10}, {600_000, 1, 9}, {600_000, 10, 6}, {600_500, 2, 4}, {600_500, 2, 3}, {601_999, 9, 3}, {602_000, 9, 0}} {
		e.AdvanceTime(tt.at)
		e.ForgetCrashes(tt.n)
		if v := e.Publish(); v.CrashCount() != tt.left || v.Digest() != v.RecomputeDigest() {
			t.Errorf("at %d ms: %d are left, want %d", tt.at, v.CrashCount(), tt.left)
		}
	}
	fresh := newTestEditor()
	for _, at := range []uint64{599_999, 600_000, 600_000, 600_500, 600_500, 601_999, 602_000} {
		fresh.AdvanceTime(at)
	}
	if e.Publish().Digest() != fresh.Publish().Digest() {
		t.Error("expired crashes still affect the digest")
	}
}

func TestEditor_CrashesAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	e := newTestEditor()
	for i := range CrashesMax {
		e.PutCrash(crashed(fmt.Sprint(i), 1, uint64(CrashesMax-i)))
	}
	e.PutCrash(crashed("7", 2, 5)) // already present
	if _, ok := e.v.Crash(crashed(fmt.Sprint(CrashesMax-1), 0, 0).Identity); !ok || e.v.CrashCount() != CrashesMax {
		t.Errorf("updating a record evicted another: %d remain, want CrashesMax", e.v.CrashCount())
	}
	e.PutCrash(crashed("one more", 1, 1))
	if _, ok := e.v.Crash(crashed(fmt.Sprint(CrashesMax-1), 0, 0).Identity); ok || e.v.CrashCount() != CrashesMax {
		t.Errorf("got %d records, want CrashesMax without the first to expire", e.v.CrashCount())
	}
	v := e.Publish()
	if got := recode(t, v); got.CrashCount() != CrashesMax || got.RecomputeDigest() != v.Digest() {
		t.Errorf("got %d records after decoding, want CrashesMax and the same digest", got.CrashCount())
	}
}

// Every field of a crash record affects the digest.
func TestDigest_CoversCrashes(t *testing.T) {
	seen := map[Digest]int{}
	for i, list := range [][]Crash{
		nil, {crashed("1", 1, 1)}, {crashed("2", 1, 1)}, {crashed("1", 2, 1)}, {crashed("1", 1, 2)}, {{placement.Identity{Kind: "room", Key: "1"}, 1, 1, ""}},
		{{placement.Identity{Kind: "room", Key: "1"}, 1, 1, "m1"}},
		{crashed("1", 1, 1), crashed("2", 1, 1)}, {crashed("1", 1, 1), crashed("2", 1, 2)},
	} {
		e := newTestEditor()
		for _, c := range list {
			e.PutCrash(c)
		}
		v := e.Publish()
		if other, ok := seen[v.Digest()]; ok {
			t.Errorf("lists %d and %d give the same digest, want distinct ones", i, other)
		}
		seen[v.Digest()] = i
		if v.RecomputeDigest() != v.Digest() {
			t.Errorf("crashes %d: the digest differs from the recomputed one", i)
		}
	}
}

// Decode rejects impossible content even if the checksums are valid.
func TestDecode_RejectsBadCrashes(t *testing.T) {
	for name, list := range map[string][]*snapshotpb.Crash{
		"no identity":                    {{Count: 1}},
		"invalid identity":               {{Kind: "cart", Key: "\x00", Count: 1}},
		"zero count":                     {{Kind: "cart", Key: "1"}},
		"twice":                          {{Kind: "cart", Key: "1", Count: 1}, {Kind: "cart", Key: "1", Count: 2}},
		"twice, with another in between": {{Kind: "cart", Key: "1", Count: 1}, {Kind: "cart", Key: "2", Count: 1}, {Kind: "cart", Key: "1", Count: 1}},
	} {
		var b bytes.Buffer
		w, err := newFrameWriter(&b)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.message(frameHeader, &snapshotpb.Header{Cluster: &snapshotpb.Cluster{}}), w.message(frameCrashes, &snapshotpb.Crashes{Crashes: list}), w.end()); err != nil {
			t.Fatal(err)
		}
		var c *CorruptError
		if _, err := Decode(&b); !errors.As(err, &c) || strings.Contains(err.Error(), "digest") {
			t.Errorf("%s: %v, want a CorruptError that is not about the digest", name, err)
		}
	}
}
