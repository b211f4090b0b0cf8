package events

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// roundItems is the number of commands in each log entry of BenchmarkReplica.
const roundItems = 128

// BenchmarkReplica measures the CPU time, garbage collection included, that every server spends on
// a confirmed placement or on a lock and unlock: it applies entries with request IDs, publishes a
// view after each, and adds their events to a full ring. An operation is a round of two entries.
// Use -benchtime 1000x, because the entries are built in advance.
func BenchmarkReplica(b *testing.B) {
	uuid := func(n int) string { return fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(n)*2654435761, n) }
	text := func(n int) string { return fmt.Sprint("user-", n) }
	b.Run("place/uuid", func(b *testing.B) { benchmarkPlacements(b, 3, uuid) })
	b.Run("place/text", func(b *testing.B) { benchmarkPlacements(b, 3, text) })
	b.Run("place/members=1000", func(b *testing.B) { benchmarkPlacements(b, 1000, uuid) })
	b.Run("lock/sessions=1", func(b *testing.B) { benchmarkLockPairs(b, 1, 0) })
	b.Run("lock/held=100000", func(b *testing.B) { benchmarkLockPairs(b, 1000, 100_000) })
}

func benchmarkPlacements(b *testing.B, members int, key func(int) string) {
	r := newBenchReplica(b)
	r.apply(r.entry(members, false, func(i int) fsm.Body {
		return &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "h:1", Kinds: []string{"cart"}}}
	}))
	roster := r.machine.Publish().Roster.All()
	r.measure(func(round int) [2][]byte {
		ids := make([]placement.Identity, roundItems)
		places := r.entry(roundItems, true, func(i int) fsm.Body {
			ids[i] = placement.Identity{Kind: "cart", Key: key(round*roundItems + i)}
			return &fsm.Place{Identity: ids[i]}
		})
		placedAt := r.built
		return [2][]byte{places, r.entry(roundItems, false, func(i int) fsm.Body {
			owner := placement.Rendezvous{}.Choose(&placement.Query{Identity: ids[i]}, roster).Owner
			return &fsm.Confirm{Identity: ids[i], Incarnation: owner, Epoch: placement.MakeEpoch(0, placedAt, i)}
		})}
	})
}

// benchmarkLockPairs acquires a round's locks and releases those of two rounds before, as 512
// callers would, while other locks stay held.
func benchmarkLockPairs(b *testing.B, sessions, held int) {
	r := newBenchReplica(b)
	opened := r.apply(r.entry(sessions, false, func(int) fsm.Body {
		return &fsm.OpenSession{Session: placement.Session{TTL: time.Minute, Holder: "h"}}
	}))
	acquire := func(prefix string, n int) *fsm.AcquireLock {
		return &fsm.AcquireLock{Name: fmt.Sprint(prefix, n), Session: opened[n%sessions].Session, Mode: placement.LockExclusive}
	}
	for n := 0; n < held; n += 1000 {
		r.apply(r.entry(1000, false, func(i int) fsm.Body { return acquire("lock-0", n+i) }))
	}
	lockOf := func(round, i int) *fsm.AcquireLock { return acquire("lock-", (round*roundItems+i)*37%512) }
	r.apply(r.entry(2*roundItems, false, func(i int) fsm.Body { return lockOf(0, i) }))
	r.measure(func(round int) [2][]byte {
		return [2][]byte{
			r.entry(roundItems, true, func(i int) fsm.Body { return lockOf(round+2, i) }),
			r.entry(roundItems, true, func(i int) fsm.Body {
				c := lockOf(round, i)
				return &fsm.ReleaseLock{Name: c.Name, Session: c.Session}
			}),
		}
	})
}

// benchReplica applies entries as a server does.
type benchReplica struct {
	b              *testing.B
	machine        *fsm.Machine
	ring           Ring
	built, applied uint64 // log indexes
}

func newBenchReplica(b *testing.B) *benchReplica {
	r := &benchReplica{b: b, machine: fsm.New(snapshot.Empty()), built: 1}
	r.machine.Observed = true
	r.apply(fsm.EncodeStart(fsm.Start{ClusterID: "C", Seed: 1}))
	return r
}

// entry builds the next log entry, of n commands.
func (r *benchReplica) entry(n int, requestIDs bool, body func(i int) fsm.Body) []byte {
	r.built++
	commands := make([][]byte, n)
	for i := range commands {
		c := fsm.Command{Body: body(i)}
		if requestIDs {
			binary.BigEndian.PutUint64(c.Request[:], r.built)
			binary.BigEndian.PutUint64(c.Request[8:], uint64(i))
			c.Since = r.built
		}
		var err error
		if commands[i], err = fsm.Encode(c); err != nil {
			r.b.Fatal(err)
		}
	}
	return fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands)
}

func (r *benchReplica) apply(data []byte) []fsm.Result {
	r.applied++
	out, err := r.machine.Apply(r.applied, 1, data)
	if err != nil {
		r.b.Fatal(err)
	}
	r.ring.Add([]*fsm.Output{out}, r.machine.Publish())
	r.machine.Reuse(out)
	for i := range out.Results {
		if got := out.Results[i].Verdict; got != placement.Done {
			r.b.Fatalf("entry %d, command %d: got %v, want done", r.applied, i, got)
		}
	}
	return out.Results
}

// measure applies enough rounds to fill the ring and the retained results, and then times b.N more.
func (r *benchReplica) measure(build func(round int) [2][]byte) {
	warm := min(r.b.N, snapshot.ResultsMax/roundItems)
	rounds := make([][2][]byte, warm+r.b.N)
	for i := range rounds {
		rounds[i] = build(i)
	}
	r.applyRounds(rounds[:warm])
	runtime.GC()
	r.b.ReportAllocs()
	r.b.ResetTimer()
	began := r.cpuTime()
	r.applyRounds(rounds[warm:])
	r.b.ReportMetric(float64(r.cpuTime()-began)/float64(r.b.N*roundItems), "cpu-ns/item")
	r.b.ReportMetric(0, "ns/op")
}

func (r *benchReplica) applyRounds(rounds [][2][]byte) {
	for _, round := range rounds {
		r.apply(round[0])
		r.apply(round[1])
	}
}

func (r *benchReplica) cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		r.b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
