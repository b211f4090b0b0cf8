package raftnode_test

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// These benchmarks measure the throughput of the basic operations. They run three servers in one
// process, with real disks and TCP.

// nextName makes identities and names unique.
var nextName atomic.Uint64

// proposeEach proposes commands in one call, and returns an error unless all are applied.
func proposeEach(leader *raftnode.Node, bodies ...fsm.Body) ([]fsm.Result, error) {
	commands := make([][]byte, len(bodies))
	for i, body := range bodies {
		command, err := fsm.Encode(fsm.Command{Body: body})
		if err != nil {
			return nil, err
		}
		commands[i] = command
	}
	outcomes, err := leader.Group().ProposeAll(context.Background(), commands)
	if err != nil {
		return nil, err
	}
	results := make([]fsm.Result, len(outcomes))
	for i, o := range outcomes {
		if o.Err != nil || o.Result.Verdict != placement.Done {
			return nil, fmt.Errorf("%T: %v, %w", bodies[i], o.Result.Verdict, o.Err)
		}
		results[i] = o.Result
	}
	return results, nil
}

// joinCartHosts joins n members that host carts. Carts settle as soon as they are placed.
func joinCartHosts(b *testing.B, leader *raftnode.Node, n int) {
	b.Helper()
	bodies := []fsm.Body{&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}}}
	for i := range n {
		bodies = append(bodies, &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "h:1", Kinds: []string{"cart"}}})
	}
	if _, err := proposeEach(leader, bodies...); err != nil {
		b.Fatal(err)
	}
}

// placeNew places n new identities in one call.
func placeNew(client apiv1.PlacementsClient, n int) error {
	req := &apiv1.BatchPlaceRequest{}
	for range n {
		req.Identities = append(req.Identities, &apiv1.Identity{Kind: "cart", Key: strconv.FormatUint(nextName.Add(1), 10)})
	}
	resp, err := client.BatchPlace(context.Background(), req)
	for _, r := range resp.GetResults() {
		if !r.Created {
			return fmt.Errorf("got %v, want a new placement", r)
		}
	}
	return err
}

// BenchmarkAcquire measures committed acquisitions per second:
//   - "activation" places identities with BatchPlace over gRPC, in batches of various sizes.
//   - "lock" acquires and releases named locks with sessions on the leader. Both commands are
//     committed, and only the acquisitions are counted.
//   - "lock/grpc" does the same with unary calls.
func BenchmarkAcquire(b *testing.B) {
	outer := b
	var leader *raftnode.Node
	start := func() {
		if leader == nil {
			leader = benchCluster(outer)
			joinCartHosts(outer, leader, 3)
		}
	}
	for _, each := range []int{1, 64, 1000} {
		for _, callers := range []int{64, 512} {
			if each*callers > 64_000 { // exceeds the proposal queue
				continue
			}
			b.Run(fmt.Sprintf("activation/each=%d/callers=%d", each, callers), func(b *testing.B) {
				start()
				conn := dial(b, leader.GRPCAddr())
				defer conn.Close()
				client := apiv1.NewPlacementsClient(conn)
				runLoad(b, "acquired/s", callers, each, func(int) error { return placeNew(client, each) })
			})
		}
	}
	for _, each := range []int{1, 64} {
		b.Run(fmt.Sprintf("lock/each=%d/callers=512", each), func(b *testing.B) {
			start()
			const callers = 512
			opens := make([]fsm.Body, callers)
			for i := range opens {
				opens[i] = &fsm.OpenSession{Session: placement.Session{TTL: placement.SessionTTLMax, Holder: "h"}}
			}
			sessions, err := proposeEach(leader, opens...)
			if err != nil {
				b.Fatal(err)
			}
			runLoad(b, "acquired/s", callers, each, func(n int) error {
				session := sessions[n%callers].Session
				take, give := make([]fsm.Body, each), make([]fsm.Body, each)
				for i := range each {
					name := "lock-" + strconv.FormatUint(nextName.Add(1), 10)
					take[i] = &fsm.AcquireLock{Name: name, Session: session, Mode: placement.LockExclusive}
					give[i] = &fsm.ReleaseLock{Name: name, Session: session}
				}
				if _, err := proposeEach(leader, take...); err != nil {
					return err
				}
				_, err := proposeEach(leader, give...)
				return err
			})
		})
	}
	b.Run("lock/grpc/callers=512", func(b *testing.B) {
		start()
		conn := dial(b, leader.GRPCAddr())
		defer conn.Close()
		opened, err := proposeEach(leader, &fsm.OpenSession{Session: placement.Session{TTL: placement.SessionTTLMax, Holder: "h"}})
		if err != nil {
			b.Fatal(err)
		}
		session, locks := uint64(opened[0].Session), apiv1.NewLocksClient(conn)
		runLoad(b, "acquired/s", 512, 1, func(int) error {
			name := "lock-" + strconv.FormatUint(nextName.Add(1), 10)
			if _, err := locks.AcquireLock(context.Background(), &apiv1.AcquireLockRequest{Name: name, Session: session}); err != nil {
				return err
			}
			_, err := locks.ReleaseLock(context.Background(), &apiv1.ReleaseLockRequest{Name: name, Session: session})
			return err
		})
	})
}

// BenchmarkTopology measures committed member changes per second in a cluster with 128 members.
// Each caller joins a member, waits for the result, and then makes it leave.
func BenchmarkTopology(b *testing.B) {
	leader := benchCluster(b)
	joinCartHosts(b, leader, 128)
	for _, callers := range []int{64, 512} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			runLoad(b, "changes/s", callers, 2, func(int) error {
				name := placement.MemberID("j" + strconv.FormatUint(nextName.Add(1), 10))
				joined, err := proposeEach(leader, &fsm.Join{Member: placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart"}}})
				if err != nil {
					return err
				}
				_, err = proposeEach(leader, &fsm.Leave{Incarnation: joined[0].Incarnation})
				return err
			})
		})
	}
}

// BenchmarkOwners measures the time to assign 10,000 identities to 128 members. Each placement is
// committed, through concurrent BatchPlace calls of 1,000 identities.
func BenchmarkOwners(b *testing.B) {
	leader := benchCluster(b)
	joinCartHosts(b, leader, 128)
	conn := dial(b, leader.GRPCAddr())
	defer conn.Close()
	client := apiv1.NewPlacementsClient(conn)
	var took []time.Duration
	for b.Loop() {
		begin := time.Now()
		errs := make(chan error, 10)
		for range cap(errs) {
			go func() { errs <- placeNew(client, 1000) }()
		}
		for range cap(errs) {
			if err := <-errs; err != nil {
				b.Fatal(err)
			}
		}
		took = append(took, time.Since(begin))
	}
	reportPercentile(b, took, 50, time.Millisecond, "ms")
	b.ReportMetric(float64(len(took))*10_000/b.Elapsed().Seconds(), "owners/s")
	b.ReportMetric(0, "ns/op")
}
