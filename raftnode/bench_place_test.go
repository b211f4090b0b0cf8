package raftnode_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// BenchmarkClientPlace measures the client's Place of new identities, and acquiring and releasing a
// lock. Each caller makes one call at a time. The member and the three servers run in this process.
func BenchmarkClientPlace(b *testing.B) {
	leader, follower := benchCluster(b, func(c *raftnode.Config) {})
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{follower.GRPCAddr(), leader.GRPCAddr()}})
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	hosting, err := lookupclient.Open(lookupclient.Config{Servers: []string{follower.GRPCAddr(), leader.GRPCAddr()}})
	if err != nil {
		b.Fatal(err)
	}
	defer hosting.Close()
	m, err := hosting.Join(b.Context(), lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": {}}})
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	session, err := client.OpenSession(b.Context(), lookupclient.SessionConfig{Holder: "bench"})
	if err != nil {
		b.Fatal(err)
	}
	round := 0
	for _, callers := range []int{1, 64, 512} {
		b.Run(fmt.Sprintf("place/callers=%d", callers), func(b *testing.B) {
			round++
			defer cpu(b)()
			loadOf(b, "placements/s", callers, 1, func(n int) error {
				_, _, err := client.Place(context.Background(), placement.Identity{Kind: "cart", Key: fmt.Sprint(round, "/", n)})
				return err
			})
		})
		b.Run(fmt.Sprintf("lock/callers=%d", callers), func(b *testing.B) {
			round++
			defer cpu(b)()
			loadOf(b, "locks/s", callers, 1, func(n int) error {
				l, err := session.Acquire(context.Background(), fmt.Sprint(round, "/", n), lookupclient.LockOptions{})
				if err != nil {
					return err
				}
				return l.Release(context.Background())
			})
		})
	}
}

// cpu reports the CPU time per operation of clients, member and servers together. Other processes
// barely affect it.
func cpu(b *testing.B) func() {
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	return func() { b.ReportMetric(float64((used()-before).Microseconds())/float64(b.N), "cpu-us") }
}
