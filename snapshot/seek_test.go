package snapshot

import (
	"math/rand/v2"
	"strings"
	"testing"
	"unsafe"

	"github.com/berth/berth/placement"
)

// On a CPU without the fast path, these tests check that the functions report it as unsupported.

func TestHashUUID_MatchesGeneric(t *testing.T) {
	check := func(text string, seed uint64) {
		t.Helper()
		want, packed := packUUID(text)
		u, hash, ok := hashUUID(unsafe.StringData(text), seed)
		if short := hasFastPath(); ok != (packed && short) || ok && (u != want || hash != want.hash(seed)) {
			t.Fatalf("%q with seed %#x is %x, hash %#x, %t, want %x, %t", text, seed, u, hash, ok, want, packed)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		u, seed := uuid{rng.Uint64(), rng.Uint64()}, rng.Uint64()
		text := unpackUUID(u)
		check(text, seed)
		at, c := rng.IntN(len(text)), byte(rng.Uint32())
		check(text[:at]+string([]byte{c})+text[at+1:], seed)
	}
	const good = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	for at := range good {
		for c := range 256 {
			check(good[:at]+string([]byte{byte(c)})+good[at+1:], 7)
		}
	}
}

// hasFastPath reports whether the assembly fast path is available.
func hasFastPath() bool {
	text := strings.Repeat("0", 8) + strings.Repeat("-0000", 3) + "-" + strings.Repeat("0", 12)
	_, _, ok := hashUUID(unsafe.StringData(text), 1)
	return ok
}

// The test covers pages with few records, many records, equal tags and unpacked keys, and empty
// buckets.
func TestSeekUUID_MatchesGet(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	outcomes := map[int]int{}
	for _, c := range []struct{ buckets, keys, texts int }{{1, 1, 0}, {1, 16, 0}, {1, 17, 0}, {1, 60, 0}, {3, 30, 0}, {1, 5, 3}, {1000, 7000, 0}, {5000, 9000, 900}, {40_000, 1000, 0}} {
		tab := table{seed: rng.Uint64()}
		for range c.buckets {
			tab.grow(1)
		}
		add := func(k *key, n int) {
			h := k.hash(tab.seed)
			b := tab.bucket(h)
			tab.setPage(1, b, tab.page(b).with(1, tagOf(h), k, valueOf(placement.Entry{Phase: placement.Settled, Epoch: placement.Epoch(n)}, 0)))
		}
		var keys []key
		for i := range c.keys {
			k := key{kind: KindNumber(1 + i%2), packed: true, uuid: uuid{rng.Uint64(), rng.Uint64()}}
			if i%3 > 0 {
				k.uuid = keys[len(keys)-1].uuid // differs in its kind or its second word
				k.uuid.hi += uint64(i%3) - 1
			}
			if i%2 == 0 {
				add(&k, i+1)
			}
			keys = append(keys, k)
		}
		for i := range c.texts {
			k := testKey(3*i + 1)
			k = key{kind: 1, text: "text of " + k.unpacked()}
			add(&k, i)
		}
		for _, k := range keys {
			text, seed := k.unpacked(), packedSeed(tab.seed, k.kind)
			hash := k.hash(tab.seed)
			wantPage, want := tab.get(hash, &k)
			p, at, u, h := seekUUID(&tab, unsafe.StringData(text), seed, k.kind)
			outcomes[min(at, 1)]++
			switch {
			case at == seekUnsupported && !hasFastPath():
			case at == seekInPage && p == wantPage && (p.mixed() || p.count() > 16):
			case at >= 0 && p == wantPage && at == want:
			default:
				t.Fatalf("%+v: %s is at %d of %p, want %d of %p", c, text, at, p, want, wantPage)
			}
			if at != seekUnsupported && (u != k.uuid || h != hash) {
				t.Fatalf("seekUUID(%s) returned %x with hash %#x, want %x and %#x", text, u, h, k.uuid, hash)
			}
			bad := text[:20] + "G" + text[21:]
			if _, at, _, _ := seekUUID(&tab, unsafe.StringData(bad), seed, k.kind); at != seekUnsupported {
				t.Fatalf("seekUUID of the invalid %s = %d, want seekUnsupported", bad, at)
			}
		}
	}
	for _, at := range []int{seekInPage, 0, 1} {
		if hasFastPath() && outcomes[at] == 0 {
			t.Errorf("no case returned %d, so that path is untested", at)
		}
	}
}

// Records that match the tag but differ in one part of the key are skipped.
func TestSeekUUID_EqualTags(t *testing.T) {
	k := key{kind: 3, packed: true, uuid: uuid{5, 6}}
	tab := table{seed: 9}
	tab.grow(1)
	hash := k.hash(tab.seed)
	for n, other := range []key{{kind: 4, uuid: k.uuid}, {kind: 3 + 256, uuid: k.uuid}, {kind: 3, uuid: uuid{4, 6}}, {kind: 3, uuid: uuid{5, 6 | 1<<63}}, k} {
		if n == 4 && hasFastPath() {
			if p, at, _, _ := seekUUID(&tab, unsafe.StringData(k.unpacked()), packedSeed(tab.seed, k.kind), k.kind); at != 0 || p == nil {
				t.Errorf("seekUUID of a missing key = %d, want 0", at)
			}
		}
		other.packed = true
		tab.setPage(1, 0, tab.page(0).with(1, tagOf(hash), &other, valueOf(placement.Entry{Phase: placement.Settled, Epoch: placement.Epoch(n)}, 0)))
	}
	want := packedAt(5) + 4*packedRecordBytes
	if _, at, _, _ := seekUUID(&tab, unsafe.StringData(k.unpacked()), packedSeed(tab.seed, k.kind), k.kind); at != want && hasFastPath() {
		t.Errorf("the key is at %d, want %d", at, want)
	}
}

// Data after the last record is ignored, even if its tag is still there.
func TestSeekUUID_StaysWithinPage(t *testing.T) {
	k := key{kind: 3, packed: true, uuid: uuid{5, 6}}
	tab := table{seed: 9}
	tab.grow(1)
	hash := k.hash(tab.seed)
	p := pageOf(1, false, tagOf(hash)).with(1, tagOf(hash), &k, valueOf(placement.Entry{Phase: placement.Settled}, 0))
	for _, want := range []int{packedAt(2) + packedRecordBytes, 0} {
		*tab.pageRef(1, 0) = p
		if _, at, _, _ := seekUUID(&tab, unsafe.StringData(k.unpacked()), packedSeed(tab.seed, k.kind), k.kind); at != want && hasFastPath() {
			t.Errorf("the second of %d records is at %d, want %d", p.count(), at, want)
		}
		p = p.clone(1)
		p.head--
	}
}
