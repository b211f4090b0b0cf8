package raftnode_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// benchSessions opens n sessions with a TTL of five minutes.
func benchSessions(b *testing.B, client *lookupclient.Client, n int) []*lookupclient.Session {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	sessions := make([]*lookupclient.Session, n)
	var tasks sync.WaitGroup
	for i := range n {
		tasks.Go(func() {
			s, err := client.OpenSession(ctx, lookupclient.SessionConfig{Holder: fmt.Sprint("h", i), TTL: 5 * time.Minute})
			if err != nil {
				b.Error(err)
				return
			}
			sessions[i] = s
		})
	}
	tasks.Wait()
	if b.Failed() {
		b.FailNow()
	}
	b.Cleanup(func() {
		over, cancel := context.WithCancel(context.Background())
		cancel()
		for _, s := range sessions {
			tasks.Go(func() { _ = s.Close(over) })
		}
		tasks.Wait()
	})
	return sessions
}

// BenchmarkLockHandOver measures the time from the start of a release until the next waiter's call
// returns, for various numbers of waiters.
func BenchmarkLockHandOver(b *testing.B) {
	leader := benchCluster(b)
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{leader.GRPCAddr()}})
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	for _, waiters := range []int{1, 100, 1000} {
		b.Run(fmt.Sprint("waiters=", waiters), func(b *testing.B) {
			sessions := benchSessions(b, client, waiters+1)
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			var mu sync.Mutex
			var took []time.Duration
			var released time.Time // start of the last release call
			release := func(l *lookupclient.Lock) {
				mu.Lock()
				released = time.Now()
				mu.Unlock()
				_ = l.Release(context.WithoutCancel(ctx))
			}
			cycle := func(s *lookupclient.Session) {
				for {
					l, err := s.Acquire(ctx, "one", lookupclient.LockOptions{})
					if err != nil {
						return // the benchmark has finished
					}
					mu.Lock()
					took = append(took, time.Since(released))
					if len(took) == b.N {
						b.StopTimer()
						cancel()
					}
					mu.Unlock()
					release(l)
				}
			}
			first, err := sessions[0].Acquire(ctx, "one", lookupclient.LockOptions{})
			if err != nil {
				b.Fatal(err)
			}
			var tasks sync.WaitGroup
			for _, s := range sessions[1:] {
				tasks.Go(func() { cycle(s) })
			}
			awaitWaiters(b, client, waiters)
			b.ResetTimer()
			release(first)
			tasks.Go(func() { cycle(sessions[0]) })
			tasks.Wait()
			b.ReportMetric(float64(len(took))/b.Elapsed().Seconds(), "hand-overs/s")
			reportPercentile(b, took, 50, time.Microsecond, "us")
			reportPercentile(b, took, 99, time.Microsecond, "us")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// awaitWaiters waits until the lock has n waiters.
func awaitWaiters(b *testing.B, client *lookupclient.Client, n int) {
	for {
		resp, err := apiv1.NewLocksClient(client.Conn()).GetLock(context.Background(), &apiv1.GetLockRequest{Name: "one"})
		if err != nil {
			b.Error(err)
			return
		}
		if int(resp.Lock.Waiting) >= n {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// cpuOf returns the CPU time that a process has used.
func cpuOf(b *testing.B, pid int) time.Duration {
	b.Helper()
	stat, err := proctest.Stat(pid)
	if err != nil {
		b.Fatal(err)
	}
	return time.Duration(stat.CPUTime() * float64(time.Second))
}

// BenchmarkSessionsKept measures the leader's CPU time per session keepalive, with one call for
// each. It also reports how many sessions one CPU can sustain, given a TTL of 15s and a keepalive
// every 3.75s.
func BenchmarkSessionsKept(b *testing.B) {
	leader, _ := benchProcesses(b)
	api := apiv1.NewSessionsClient(leader.conn)
	const callers = 4096
	ids := make([]uint64, callers)
	var tasks sync.WaitGroup
	for i := range ids {
		tasks.Go(func() {
			resp, err := api.OpenSession(context.Background(), &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(5 * time.Minute)})
			if err != nil {
				b.Error(err)
				return
			}
			ids[i] = resp.Session.Id
		})
	}
	tasks.Wait()
	if b.Failed() {
		return
	}
	before := cpuOf(b, leader.cmd.Process.Pid)
	runLoad(b, "keeps/s", callers, 1, func(n int) error {
		_, err := api.KeepSession(context.Background(), &apiv1.KeepSessionRequest{Session: ids[n%callers]})
		return err
	})
	used := max(cpuOf(b, leader.cmd.Process.Pid)-before, 10*time.Millisecond)
	b.ReportMetric(float64(b.N)/used.Seconds(), "keeps/cpu-s")
	b.ReportMetric(float64(b.N)/used.Seconds()*3.75, "sessions/core")
}
