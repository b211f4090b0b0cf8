package raftnode_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

var alarmLead = flag.Duration("alarm-lead", 30*time.Second, "time that BenchmarkAlarms_Together has to set its alarms")

// alarmBench is three servers with disks, and three members, in one process and over TCP.
type alarmBench struct {
	b       *testing.B
	client  *lookupclient.Client
	members map[placement.MemberID]*lookupclient.Member
	due     func(key int) time.Time
	done    chan struct{} // closed when every alarm has been called

	mu       sync.Mutex
	epochs   []placement.Epoch     // of each key's latest activation
	lateness map[int]time.Duration // of each key's first call
	calls    int
}

func newAlarmBench(b *testing.B, count int) *alarmBench {
	x := &alarmBench{
		b: b, members: map[placement.MemberID]*lookupclient.Member{}, done: make(chan struct{}),
		epochs: make([]placement.Epoch, count), lateness: map[int]time.Duration{},
	}
	var join, servers []string
	for i := range 3 {
		const loopback = "127.0.0.1:0"
		n := nodetest.Must(raftnode.Open(raftnode.Config{
			Name: fmt.Sprint("s", i), DataDir: b.TempDir(), RaftAddress: loopback, GRPCAddress: loopback, HTTPAddress: loopback, Join: join,
		}))
		b.Cleanup(func() { _ = n.Close(context.Background()) })
		join, servers = append(join, n.RaftAddr()), append(servers, n.GRPCAddr())
	}
	open := func() *lookupclient.Client {
		c := nodetest.Must(lookupclient.Open(lookupclient.Config{Servers: servers}))
		b.Cleanup(func() { _ = c.Close() })
		return c
	}
	x.client = open()
	time.Sleep(5 * time.Second) // the servers become voters
	for _, name := range []placement.MemberID{"m1", "m2", "m3"} {
		kinds := map[string]lookupclient.Kind{"cart": {Run: x.checkEpoch, Alarm: x.call}}
		m := nodetest.Must(open().Join(b.Context(), lookupclient.MemberConfig{Name: name, Address: "127.0.0.1:1", Kinds: kinds}))
		x.members[name] = m
		first := m.State().Incarnation
		b.Cleanup(func() {
			if m.State().Incarnation != first {
				b.Errorf("%s lost its lease", name)
			}
			m.Close()
		})
	}
	return x
}

func (x *alarmBench) checkEpoch(a *lookupclient.Activation) {
	key := nodetest.Must(strconv.Atoi(a.Identity.Key))
	x.mu.Lock()
	if a.Epoch <= x.epochs[key] {
		x.b.Errorf("%v: got epoch %v after %v", a.Identity, a.Epoch, x.epochs[key])
	}
	x.epochs[key] = a.Epoch
	x.mu.Unlock()
	<-a.Context().Done()
}

func (x *alarmBench) call(_ context.Context, a *lookupclient.Activation) (time.Time, error) {
	key := nodetest.Must(strconv.Atoi(a.Identity.Key))
	x.mu.Lock()
	defer x.mu.Unlock()
	x.calls++
	if _, repeated := x.lateness[key]; !repeated {
		x.lateness[key] = time.Since(x.due(key))
		if len(x.lateness) == len(x.epochs) {
			close(x.done)
		}
	}
	return time.Time{}, nil
}

func benchCart(key int) placement.Identity {
	return placement.Identity{Kind: "cart", Key: strconv.Itoa(key)}
}

// setAlarms sets the alarm of each key and stops its activation. It returns when the first is due.
func (x *alarmBench) setAlarms(due func(key int) time.Time) {
	const workers = 500
	x.due = due
	var all sync.WaitGroup
	for first := range workers {
		all.Go(func() {
			for key := first; key < len(x.epochs); key += workers {
				if err := x.setAlarm(key); err != nil {
					x.b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if x.b.Failed() || time.Until(due(0)) < time.Second {
		x.b.Fatalf("setting the alarms ended %v after the first was due; see -alarm-lead", time.Since(due(0)))
	}
	time.Sleep(time.Until(due(0)))
}

func (x *alarmBench) setAlarm(key int) error {
	p, _, err := x.client.Place(x.b.Context(), benchCart(key))
	if err != nil {
		return err
	}
	return x.members[p.Member].Do(x.b.Context(), p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		defer a.Stop()
		return a.WakeBy(ctx, x.due(key))
	})
}

// report waits for all calls, and reports how late they were.
func (x *alarmBench) report() {
	select {
	case <-x.done:
	case <-time.After(2 * *alarmLead):
		x.b.Fatal("some alarms were not called")
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	var all []time.Duration
	for _, d := range x.lateness {
		all = append(all, d)
	}
	reportTail(x.b, "late", all)
	x.b.ReportMetric(float64(x.calls-len(all)), "repeated")
	x.b.ReportMetric(0, "ns/op")
}

func reportTail(b *testing.B, name string, all []time.Duration) {
	slices.Sort(all)
	b.ReportMetric(float64(all[len(all)*99/100].Milliseconds()), name+"-p99-ms")
	b.ReportMetric(float64(all[len(all)-1].Milliseconds()), name+"-max-ms")
}

// BenchmarkAlarms_Spread wakes a thousand identities without an owner, one every 7 ms.
func BenchmarkAlarms_Spread(b *testing.B) {
	x := newAlarmBench(b, 1000)
	first := time.Now().Add(3 * time.Second)
	x.setAlarms(func(key int) time.Time { return first.Add(time.Duration(key) * 7 * time.Millisecond) })
	x.report()
}

// BenchmarkAlarms_Together wakes 100,000 identities without an owner, while eight callers place and
// remove random ones. It fails if a request fails, a member loses its lease or an epoch does not grow.
func BenchmarkAlarms_Together(b *testing.B) {
	const count = 100_000
	x := newAlarmBench(b, count)
	due := time.Now().Add(*alarmLead)
	x.setAlarms(func(int) time.Time { return due })
	var finished atomic.Bool
	var callers sync.WaitGroup
	times := make([][]time.Duration, 8)
	for i := range times {
		callers.Go(func() {
			for !finished.Load() {
				began := time.Now()
				p, _, err := x.client.Place(b.Context(), benchCart(rand.IntN(count/len(times))*len(times)+i))
				times[i] = append(times[i], time.Since(began))
				if err == nil {
					err = x.client.Remove(b.Context(), p.Identity, p.Epoch, nil)
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	x.report()
	finished.Store(true)
	callers.Wait()
	all := slices.Concat(times...)
	reportTail(b, "place", all)
	b.ReportMetric(float64(len(all)), "places")
}
