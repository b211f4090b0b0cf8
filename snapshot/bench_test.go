package snapshot

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// The benchmarks alternate between the index and plain Go maps in the same process, so that
// background load affects both. Compare the ratios, not the absolute times.
var identities = flag.Int("identities", 1_000_000, "how many identities the index has in benchmarks")

// uuidIdentity returns the i-th identity of a pseudo-random sequence of UUIDs.
func uuidIdentity(i uint64) placement.Identity {
	return placement.Identity{Kind: "shipment", Key: unpackUUID(uuid{fold(i, 1), fold(i, 2)})}
}

// textIdentity returns the i-th identity of a sequence of 24-byte keys that are not UUIDs.
func textIdentity(i uint64) placement.Identity {
	return placement.Identity{Kind: "shipment", Key: fmt.Sprintf("order:%018x", fold(i, 1)>>8)}
}

// filledEditor places n identities on 16 members, in batches of 1,000.
func filledEditor(b testing.TB, n int, identity func(uint64) placement.Identity) *Editor {
	e := NewEditor(Empty())
	e.SetPosition(1, 1)
	e.SetCluster(Cluster{ID: "c", Seed: 99})
	if err := e.AddKind("shipment"); err != nil {
		b.Fatal(err)
	}
	for i := range 16 {
		e.Join(member(fmt.Sprint("m", i), placement.Incarnation(i+1)))
	}
	for i := range n {
		e.SetPosition(uint64(2+i/1000), 1)
		e.Seek(identity(uint64(i)))
		e.Put(placement.Entry{
			Phase: placement.Settled, Owner: placement.Incarnation(i%16 + 1), Epoch: placement.MakeEpoch(0, uint64(2+i/1000), i%1000), Reason: 1,
		})
		if i%1000 == 999 {
			e.Publish()
		}
	}
	return e
}

// peerEntry is the value type of the baseline maps.
type peerEntry struct {
	epoch  uint64
	member uint32
	phase  uint8
}

// lockedMap is a baseline map with one lock.
type lockedMap struct {
	sync.RWMutex
	m map[string]peerEntry
}

func (l *lockedMap) get(key string) (peerEntry, bool) {
	l.RLock()
	e, ok := l.m[key]
	l.RUnlock()
	return e, ok
}

func (l *lockedMap) put(key string, e peerEntry) {
	l.Lock()
	l.m[key] = e
	l.Unlock()
}

// shardedMap is a baseline map that is sharded to reduce contention.
type shardedMap [64]lockedMap

func (s *shardedMap) shard(key string) *lockedMap {
	return &s[(uint(key[len(key)-1])*37+uint(key[len(key)-2]))%64]
}

func fill(n int, put func(key string, e peerEntry)) {
	for i := range uint64(n) {
		put(uuidIdentity(i).String(), peerEntry{epoch: i + 1, member: uint32(i % 16), phase: 2})
	}
}

// The index and the baseline maps are built once and shared by the benchmarks.
var (
	benchEditor = sync.OnceValue(func() *Editor { return filledEditor(nil, *identities, uuidIdentity) })
	benchMap    = sync.OnceValue(func() *lockedMap {
		m := &lockedMap{m: map[string]peerEntry{}}
		fill(*identities, func(key string, e peerEntry) { m.m[key] = e })
		return m
	})
	benchShards = sync.OnceValue(func() *shardedMap {
		s := &shardedMap{}
		for i := range s {
			s[i].m = map[string]peerEntry{}
		}
		fill(*identities, func(key string, e peerEntry) { s.shard(key).m[key] = e })
		return s
	})
)

// requests holds identities to look up, in freshly written strings as a server would have them.
type requests struct {
	ids   []placement.Identity
	texts []string // kind/key
}

// drawn returns n random identities from the index.
func drawn(n int, seed uint64) requests {
	const kind, width = len("shipment"), len("shipment/") + uuidTextBytes
	var b strings.Builder
	b.Grow(n * width)
	for i := range n {
		id := uuidIdentity(fold(uint64(i), seed) % uint64(*identities))
		b.WriteString(id.Kind)
		b.WriteByte('/')
		b.WriteString(id.Key)
	}
	var r requests
	for i := range n {
		text := b.String()[i*width : (i+1)*width]
		r.ids = append(r.ids, placement.Identity{Kind: text[:kind], Key: text[kind+1:]})
		r.texts = append(r.texts, text)
	}
	return r
}

// contender is one side of a comparison: a name, and a function that runs one round.
type contender struct {
	name string
	run  func(requests)
}

// versus runs two contenders alternately, with new requests for each round. It reports each side's
// median time per operation and the median ratio. Rounds are short, so most finish without being
// preempted. If warm is set, each side runs a round once before it is timed. The best ratio
// compares the fastest rounds, which approximates an idle machine.
func versus(b *testing.B, warm bool, draw func(round uint64) requests, ours, peer contender) {
	var times [2][]float64
	var ratios []float64
	sides := [2]contender{ours, peer}
	for round := uint64(0); b.Loop(); round++ {
		r := draw(round)
		var took [2]float64
		for i := range sides {
			side := (uint64(i) + round) % 2 // alternate which side goes first
			if warm {
				sides[side].run(r)
			}
			began := time.Now()
			sides[side].run(r)
			took[side] = float64(time.Since(began).Nanoseconds()) / float64(len(r.ids))
			times[side] = append(times[side], took[side])
		}
		ratios = append(ratios, took[0]/took[1])
	}
	b.ReportMetric(median(times[0]), ours.name+"-ns")
	b.ReportMetric(median(times[1]), peer.name+"-ns")
	b.ReportMetric(median(ratios), "ratio")
	b.ReportMetric(slices.Min(times[0]), ours.name+"-best-ns")
	b.ReportMetric(slices.Min(times[0])/slices.Min(times[1]), "best-ratio")
	b.ReportMetric(0, "ns/op")
}

func median(x []float64) float64 {
	slices.Sort(x)
	return x[len(x)/2]
}

// heap returns the live heap size, and how much of it the garbage collector scans.
func heap() (alive, scanned uint64) {
	runtime.GC()
	runtime.GC()
	s := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64(), s[1].Value.Uint64()
}

// BenchmarkMemory measures the memory per identity.
func BenchmarkMemory(b *testing.B) {
	run := func(name string, key int, build func() any) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				before, scannedBefore := heap()
				held := build()
				alive, scanned := heap()
				b.ReportMetric(float64(alive-before)/float64(*identities), "B/identity")
				b.ReportMetric(float64(alive-before)/float64(*identities)-float64(key), "B-over-key")
				b.ReportMetric(float64(scanned-scannedBefore)/(1<<20), "MiB-scanned")
				runtime.KeepAlive(held)
			}
		})
	}
	run("uuid", 16, func() any { return filledEditor(b, *identities, uuidIdentity).Publish() })
	run("text", len(textIdentity(0).Key), func() any { return filledEditor(b, *identities, textIdentity).Publish() })
	run("map", len("shipment/")+uuidTextBytes, func() any {
		m := map[string]peerEntry{}
		fill(*identities, func(key string, e peerEntry) { m[key] = e })
		return m
	})
}
