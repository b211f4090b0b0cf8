package raftnode_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// BenchmarkWatch has various numbers of watchers in this process read all events from one server,
// over 16 TCP connections. Meanwhile it places batches of 500 identities, one at a time, as fast as
// they commit. It reports:
//   - placements/s: the placement throughput that remains.
//   - events/s: the events that all watchers receive together, two per placement each.
//   - events/cpu-s: those events per CPU second of servers and watchers together.
//   - the latency of single placements, from the proposal until the last watcher has the event.
func BenchmarkWatch(b *testing.B) {
	for _, watchers := range []int{0, 1, 100, 1000} {
		b.Run(fmt.Sprint(watchers), func(b *testing.B) { benchWatch(b, watchers) })
	}
}

func benchWatch(b *testing.B, watchers int) {
	n, err := raftnode.Open(raftnode.Config{
		Name: "s1", DataDir: b.TempDir(), RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0", Expect: 1, MemberTTL: time.Hour,
		Seams: raftnode.Seams{KeepProcess: true},
	})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer func() { _ = n.Close(context.Background()) }()
	for !n.IsLeader() {
		time.Sleep(10 * time.Millisecond)
	}
	propose := func(bodies ...fsm.Body) {
		if _, err := proposeEach(n, bodies...); err != nil {
			b.Fatal(err)
		}
	}
	propose(&fsm.Join{Member: placement.Member{ID: "m", Address: "h:1", Kinds: []string{"cart"}}},
		&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}})
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	var got atomic.Int64
	var conns []*grpc.ClientConn
	for range 16 {
		conn := dial(b, n.GRPCAddr())
		defer conn.Close()
		conns = append(conns, conn)
	}
	var ready sync.WaitGroup
	for i := range watchers {
		stream, err := apiv1.NewPlacementsClient(conns[i%len(conns)]).Watch(ctx, &apiv1.WatchRequest{Kind: "cart"})
		if err != nil {
			b.Fatal(err)
		}
		ready.Add(1)
		tasks.Go(func() {
			for first := true; ; first = false {
				m, err := stream.Recv()
				if first {
					ready.Done()
				}
				if err != nil {
					return
				}
				got.Add(int64(len(m.Events)))
			}
		})
	}
	ready.Wait()
	key, want := 0, int64(0)
	place := func(count int) {
		bodies := make([]fsm.Body, count)
		for i := range bodies {
			bodies[i] = &fsm.Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprintf("%x", uint32(key)*2654435761)}}
			key++
		}
		propose(bodies...)
		want += int64(2 * count * watchers)
	}
	caughtUp := func() {
		for end := time.Now().Add(time.Minute); got.Load() < want; time.Sleep(100 * time.Microsecond) {
			if time.Now().After(end) {
				b.Fatalf("%d of %d events arrived", got.Load(), want)
			}
		}
	}
	worked := processorTime(b)
	for i := 0; b.Loop(); i++ {
		place(500)
		if i%4 == 3 { // so that no watcher falls behind the retained events
			caughtUp()
		}
	}
	placed := b.Elapsed()
	caughtUp()
	b.ReportMetric(float64(b.N*500)/placed.Seconds(), "placements/s")
	b.ReportMetric(float64(got.Load())/b.Elapsed().Seconds(), "events/s")
	b.ReportMetric(float64(got.Load())/(processorTime(b)-worked).Seconds(), "events/cpu-s")
	var took []time.Duration
	for range 50 {
		begin := time.Now()
		place(1)
		caughtUp()
		took = append(took, time.Since(begin))
	}
	reportPercentile(b, took, 50, time.Millisecond, "ms")
	reportPercentile(b, took, 100, time.Millisecond, "ms")
}

// processorTime returns the CPU time that this process has used.
func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
