package raftnode_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// lookupFile looks up a file on one server.
func lookupFile(ctx context.Context, api apiv1.PlacementsClient, key string) (*apiv1.LookupResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return api.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: key})
}

// awaitLeasedLookup waits until a server serves a lookup under its read lease, and returns the
// response.
func awaitLeasedLookup(t *testing.T, api apiv1.PlacementsClient, key string) *apiv1.LookupResponse {
	t.Helper()
	for range 100 {
		if r, err := lookupFile(t.Context(), api, key); err == nil && r.Read.Level == apiv1.Level_LEASED {
			return r
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatal("no lookup was served under a lease in 5s")
	return nil
}

// placeFile places a file through a server and returns its epoch.
func placeFile(t *testing.T, api apiv1.PlacementsClient, key string) (epoch uint64) {
	t.Helper()
	r, err := api.Place(t.Context(), &apiv1.PlaceRequest{Kind: "file", Key: key})
	if err != nil {
		t.Fatal(err)
	}
	return r.Placement.Epoch
}

func removeFile(t *testing.T, api apiv1.PlacementsClient, key string) (took time.Duration) {
	t.Helper()
	begin := time.Now()
	r, err := api.Remove(t.Context(), &apiv1.RemoveRequest{Kind: "file", Key: key, Wait: durationpb.New(9 * time.Second)})
	if err != nil || !r.Done {
		t.Fatalf("remove: got %v, %v, want done", r, err)
	}
	return time.Since(begin)
}

// A partitioned server keeps serving lookups locally until its read lease expires, and no longer.
func TestReadLease_ServesInPartitionUntilExpiry(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		epoch := placeFile(t, api, "a")
		r := awaitLeasedLookup(t, api, "a")
		if r.Read.ServedBy != f.Name || r.Read.Role != apiv1.Role_FOLLOWER || r.Read.GrantedBy != l.Name || r.Read.GrantedTerm != r.Read.Term ||
			r.Read.Floor == 0 || r.Read.Floor > r.Read.Index || r.Read.LeaseLeft.AsDuration() <= 0 || r.Placement.Epoch != epoch {
			t.Errorf("got %v, want epoch %d under a lease from %s", r, epoch, l.Name)
		}
		f.Isolate(true)
		cut := time.Now()
		last := time.Time{}
		for time.Since(cut) < 5*time.Second {
			r, err := lookupFile(t.Context(), api, "a")
			switch {
			case err == nil && r.Read.Level != apiv1.Level_LEASED:
				t.Fatalf("partitioned %s served %v, want a leased read", f.Name, r.Read)
			case err == nil:
				last = time.Now()
				if left := r.Read.LeaseLeft.AsDuration(); left <= 0 || left > raftnode.ReadLeaseDefault {
					t.Fatalf("got %v left of the lease, want up to the default lease", left)
				}
			case last.IsZero():
				t.Fatalf("first lookup in the partition: %v", err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if held := last.Sub(cut); held < raftnode.ReadLeaseDefault/2 || held > raftnode.ReadLeaseDefault {
			t.Errorf("the follower served lookups for %v, want between half and all of %v", held, raftnode.ReadLeaseDefault)
		}
		// Only settled placements are served under a lease.
		f.Isolate(false)
		awaitLeasedLookup(t, api, "a")
		if r, err := lookupFile(t.Context(), api, "other"); nodetest.Reason(err) != apiv1.ReasonNotPlaced {
			t.Errorf("absent identity: got %v, %v, want NOT_PLACED", r, err)
		}
	})
}

// A read lease is measured from before the request that confirms it was sent, both on a follower
// (H1) and on the leader (S8). With slow links, each lease is therefore one round trip shorter when
// it arrives.
func TestReadLease_MeasuredFromRequest(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		const late = 100 * time.Millisecond
		l := c.Leader(nil)
		for _, f := range c.Others(l) {
			c.Network.Delay(l.Host, f.Host, late)
			c.Network.Delay(f.Host, l.Host, late)
		}
		placeFile(t, apiv1.NewPlacementsClient(c.Dial("client", l)), "a")
		time.Sleep(2 * raftnode.ReadLeaseDefault) // leases from before the delay have expired
		for _, s := range c.Others() {
			api := apiv1.NewPlacementsClient(c.Dial("client", s))
			awaitLeasedLookup(t, api, "a")
			answers, longest := 0, time.Duration(0)
			for range 500 {
				if r, err := lookupFile(t.Context(), api, "a"); err == nil && r.Read.Level == apiv1.Level_LEASED {
					answers, longest = answers+1, max(longest, r.Read.LeaseLeft.AsDuration())
				}
				time.Sleep(10 * time.Millisecond)
			}
			if most := raftnode.ReadLeaseDefault - 2*late; answers < 250 || longest > most || longest < most/2 {
				t.Errorf("%s: %d of 500 lookups were served under a lease with at most %v left, want at least 250 and up to %v", s.Name, answers, longest, most)
			}
		}
		if c.Leader(nil) != l {
			t.Error("the leader has changed")
		}
	})
}

// Distant servers get read leases even during writes. A holder must have published what was due
// when its request arrived, not what is due a round trip later, after the leadership check.
func TestReadLease_GrantedOverWANDuringWrites(t *testing.T) {
	nodetest.WithMember(t, 3, func(c *raftnode.Config) { c.Timing = "wan" }, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		for _, a := range c.Servers {
			for _, b := range c.Servers {
				if a != b {
					c.Network.Delay(a.Host, b.Host, 60*time.Millisecond)
				}
			}
		}
		writer := apiv1.NewPlacementsClient(c.Dial("client", l))
		placeFile(t, writer, "a")
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		for w := range 4 {
			tasks.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					_, _ = writer.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: fmt.Sprint(w, "-", i)}) // the last call is canceled
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		api := apiv1.NewPlacementsClient(c.Dial("client", c.Others(l)[0]))
		time.Sleep(3 * time.Second)
		leased := 0
		for range 50 {
			if r, err := lookupFile(t.Context(), api, "a"); err == nil && r.Read.Level == apiv1.Level_LEASED {
				leased++
			}
			time.Sleep(50 * time.Millisecond)
		}
		cancel()
		tasks.Wait()
		if leased < 40 {
			t.Errorf("%d of 50 lookups were served under a lease, want at least 40", leased)
		}
	})
}

// A drain completes only when no server can return the member as the owner of what it released.
func TestReadLease_DrainWaitsForHolders(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, api, "a")
		awaitLeasedLookup(t, api, "a")
		f.Isolate(true)
		members := apiv1.NewMembersClient(c.Dial("client", l))
		if _, err := members.DrainMember(t.Context(), &apiv1.DrainMemberRequest{Name: "m1"}); err != nil {
			t.Fatal(err)
		}
		released, waited := uint64(0), 0
		for range 500 {
			time.Sleep(20 * time.Millisecond)
			list, err := members.ListMembers(t.Context(), &apiv1.ListMembersRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if m := list.Members[0]; m.Settled+m.Pending > 0 {
				continue
			}
			released = cmp.Or(released, list.Read.Index)
			if list.CompleteIndex < released {
				waited++
				continue
			}
			if r, err := lookupFile(t.Context(), api, "a"); err == nil {
				t.Errorf("%s returns %v (%v) after the drain completed, want an error", f.Name, r.Placement, r.Read)
			}
			if waited == 0 {
				t.Error("the drain did not wait for the partitioned lease holder")
			}
			return
		}
		t.Fatal("the drain has not completed after 10s")
	})
}

// A removal waits for every lease holder: one round trip if all respond, and until its lease
// expires for a partitioned one. The holders that it waits for are visible.
func TestReadLease_RemovalWaitsForHolders(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault)) // previous leaders' leases have expired
		f := c.Others(l)[0]
		atLeader, atFollower := apiv1.NewPlacementsClient(c.Dial("client", l)), apiv1.NewPlacementsClient(c.Dial("client", f))
		for _, s := range c.Others(l) {
			api := apiv1.NewPlacementsClient(c.Dial("client", s))
			placeFile(t, api, "a")
			awaitLeasedLookup(t, api, "a")
		}
		// messages take no time here, so no removal may wait for a heartbeat (every 10 to 20 ms)
		for i := range 10 {
			if i > 0 {
				placeFile(t, atLeader, "a")
				awaitLeasedLookup(t, atFollower, "a")
			}
			if took := removeFile(t, atLeader, "a"); took > 5*time.Millisecond {
				t.Errorf("with all holders reachable, a removal took %v, want at most 5ms", took)
			}
		}
		old := placeFile(t, atLeader, "a")
		awaitLeasedLookup(t, atFollower, "a")
		f.Isolate(true)
		cut := time.Now()
		removed := make(chan error, 1)
		go func() {
			r, err := atLeader.Remove(context.Background(), &apiv1.RemoveRequest{Kind: "file", Key: "a", Wait: durationpb.New(9 * time.Second)})
			if err == nil && !r.Done {
				err = fmt.Errorf("not done: %v", r)
			}
			removed <- err
		}()
		time.Sleep(time.Second)
		r, err := lookupFile(t.Context(), atFollower, "a")
		if err != nil || r.Placement.Epoch != old || r.Read.Level != apiv1.Level_LEASED {
			t.Errorf("partitioned holder: got %v, %v, want the old epoch under its lease", r, err)
		}
		if r, err := lookupFile(t.Context(), atLeader, "a"); nodetest.Reason(err) != apiv1.ReasonUnsettled {
			t.Errorf("lookup on the leader during the removal: got %v, %v, want UNSETTLED", r, err)
		}
		list, err := atLeader.List(t.Context(), &apiv1.ListRequest{Unsettled: true})
		if err != nil || len(list.Placements) != 1 || list.Hold.GetServer() != f.Name || list.Hold.GetLeft().AsDuration() <= 0 || list.Hold.GetWaited().AsDuration() < 900*time.Millisecond {
			t.Errorf("List: got %v, %v, want one unsettled placement that waits for %s", list, err, f.Name)
		}
		if err := <-removed; err != nil {
			t.Error(err)
		}
		if took := time.Since(cut); took < time.Second || time.Since(cut) > lease.Stretch(raftnode.ReadLeaseDefault)+200*time.Millisecond {
			t.Errorf("the removal took %v, want between 1s and one lease", took)
		}
		if r, err := lookupFile(t.Context(), atFollower, "a"); err == nil {
			t.Errorf("the holder returns %v after the removal completed, want an error", r)
		}
	})
}

// While removals wait for a partitioned holder, the members that released those placements keep
// their leases and get new placements.
func TestReadLease_WaitingRemovalsBlockNothing(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		atLeader, atFollower := apiv1.NewPlacementsClient(c.Dial("client", l)), apiv1.NewPlacementsClient(c.Dial("client", f))
		const removals = 50
		for i := range removals {
			placeFile(t, atLeader, fmt.Sprint(i))
		}
		awaitLeasedLookup(t, atFollower, "0")
		f.Isolate(true)
		cut := time.Now()
		for i := range removals { // one at a time, so that each is a separate message from the member
			if _, err := atLeader.Remove(t.Context(), &apiv1.RemoveRequest{Kind: "file", Key: fmt.Sprint(i), Wait: durationpb.New(0)}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		begin := time.Now()
		placeFile(t, atLeader, "new")
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("a placement took %v while removals waited, want at most 100ms", took)
		}
		if r, err := lookupFile(t.Context(), atLeader, "0"); nodetest.Reason(err) != apiv1.ReasonUnsettled {
			t.Errorf("lookup on the leader during the removal: got %v, %v, want UNSETTLED", r, err)
		}
		// The member is notified as soon as the removals complete, and can own the identities
		// again.
		for i := range removals {
			placeFile(t, atLeader, fmt.Sprint(i))
		}
		if took := time.Since(cut); took > lease.Stretch(raftnode.ReadLeaseDefault)+200*time.Millisecond {
			t.Errorf("all are placed again after %v, want about one lease", took)
		}
	})
}

// A server that keeps lagging gets no renewal, so it delays removals only until its current lease
// expires.
func TestReadLease_LaggingHolderIsNotRenewed(t *testing.T) {
	h := &appendBlocker{}
	nodetest.WithMember(t, 3, h.change, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		defer h.release()
		l := c.Leader(nil)
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault))
		f := c.Others(l)[0]
		atLeader, atFollower := apiv1.NewPlacementsClient(c.Dial("client", l)), apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, atFollower, "a")
		awaitLeasedLookup(t, atFollower, "a")
		h.hold(f.Name)
		stop := make(chan struct{})
		var reads sync.WaitGroup
		reads.Go(func() { // keep its lease in demand
			for {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
					_, _ = lookupFile(context.Background(), atFollower, "a")
				}
			}
		})
		took := removeFile(t, atLeader, "a")
		if limit := lease.Grace + lease.Stretch(raftnode.ReadLeaseDefault) + 500*time.Millisecond; took < time.Second || took > limit {
			t.Errorf("the removal took %v, want between 1s and %v", took, limit)
		}
		placeFile(t, atLeader, "b")
		if next := removeFile(t, atLeader, "b"); next > 300*time.Millisecond {
			t.Errorf("the next removal took %v, want at most 300ms because the lagging server has no lease", next)
		}
		close(stop)
		reads.Wait()
	})
}

// Leases from the previous leader stay valid during the election, so lookups are not interrupted.
func TestReadLease_SurvivesFailover(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, api, "a")
		awaitLeasedLookup(t, api, "a")
		time.Sleep(5 * time.Second) // let the lease go through some renewals
		awaitLeasedLookup(t, api, "a")
		l.Kill()
		begin, slowest := time.Now(), time.Duration(0)
		for time.Since(begin) < 6*time.Second {
			at := time.Now()
			if r, err := lookupFile(t.Context(), api, "a"); err != nil {
				t.Fatalf("%v after the leader was killed: %v, %v", time.Since(begin), r, err)
			}
			slowest = max(slowest, time.Since(at))
			time.Sleep(5 * time.Millisecond)
		}
		if slowest > 50*time.Millisecond {
			t.Errorf("a lookup took %v, want at most 50ms", slowest)
		}
		// The new leader does not know which leases were granted, so its removals wait for any that
		// may have been.
		next := c.Leader(l)
		next.Kill()
		l.Start()
		third := c.Leader(next)
		s := nodetest.Status(t, c, third)
		if s.Hold.GetFormer().AsDuration() <= 0 {
			t.Errorf("the new leader reports %v, want a wait for its predecessor's leases", s.Hold)
		}
	})
}

// A restarted server is a new holder: what it had published before the restart does not count (H5).
func TestReadLease_RestartedServerIsNewHolder(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		placeFile(t, apiv1.NewPlacementsClient(c.Dial("client", l)), "a")
		holders := func() int { return l.Node.Group().Tenure().Hold(l.Node.Group().View()).Holders }
		awaitLeasedLookup(t, apiv1.NewPlacementsClient(c.Dial("client", f)), "a")
		before := holders()
		f.Kill()
		f.Start()
		awaitLeasedLookup(t, apiv1.NewPlacementsClient(c.Dial("client", f)), "a")
		if after := holders(); before != 1 || after != 2 {
			t.Errorf("got %d lease holders before the restart and %d after it, want 1 and 2", before, after)
		}
	})
}

// Without read leases, each lookup contacts the leader, and removals wait for no server.
func TestReadLease_Disabled(t *testing.T) {
	off := func(c *raftnode.Config) { c.NoReadLeases = true }
	nodetest.WithMember(t, 3, off, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, api, "a")
		for range 20 {
			if r, err := lookupFile(t.Context(), api, "a"); err != nil || r.Read.Level != apiv1.Level_LEADER {
				t.Fatalf("without leases: got %v, %v, want the level LEADER", r, err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		if took := removeFile(t, apiv1.NewPlacementsClient(c.Dial("client", l)), "a"); took > 100*time.Millisecond {
			t.Errorf("a removal took %v, want at most 100ms", took)
		}
		f.Isolate(true)
		if r, err := lookupFile(t.Context(), api, "a"); err == nil {
			t.Errorf("the partitioned follower returns %v, want an error", r)
		}
	})
}

// slowPeerNetwork is a network that delays the responses to a server's peer calls, but not Raft's
// messages.
type slowPeerNetwork struct {
	port.Network
	delay time.Duration
}

func (n slowPeerNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	slow := &slowPeerConn{Conn: c, delay: n.delay}
	slow.open, slow.cancel = context.WithCancel(context.Background())
	return slow, nil
}

type slowPeerConn struct {
	net.Conn
	delay time.Duration
	kind  atomic.Uint32 // of the connection, known after its handshake

	open   context.Context
	cancel context.CancelFunc
}

// Close also ends a delayed Read, which would otherwise outlast the test's virtual time.
func (c *slowPeerConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func (c *slowPeerConn) Write(b []byte) (int, error) {
	if c.kind.Load() == 0 {
		c.kind.Store(uint32(b[5]))
	}
	return c.Conn.Write(b)
}

func (c *slowPeerConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if port.Kind(c.kind.Load()) == port.KindPeer {
		ctxtime.Wait(c.open, c.delay)
	}
	return n, err
}

// If a server publishes a removal while its first read lease is in flight, the removal waits only
// for that lease to arrive, not for the next renewal.
func TestReadLease_RemovalDuringFirstGrant(t *testing.T) {
	const late = 20 * time.Millisecond
	nodetest.WithMember(t, 3, func(c *raftnode.Config) { c.Seams.Network = slowPeerNetwork{c.Seams.Network, late} }, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault)) // previous leaders' leases have expired
		f := c.Others(l)[0]
		atLeader, atFollower := apiv1.NewPlacementsClient(c.Dial("client", l)), apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, atLeader, "a")
		go func() { _, _ = lookupFile(context.Background(), atFollower, "a") }()
		for l.Node.Group().Tenure().Hold(l.Node.Group().View()).Holders == 0 {
			time.Sleep(time.Millisecond)
		}
		if f.Node.Group().ReadLease() != nil {
			t.Fatal("the lease arrived before the test could remove the placement")
		}
		if took := removeFile(t, atLeader, "a"); took > 5*late {
			t.Errorf("the removal took %v, want at most %v", took, 5*late)
		}
	})
}

// A read lease expires later for the leader than for its holder. A removal between those times does
// not wait for a holder that has published it.
func TestReadLease_RemovalJustAfterExpiry(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		atLeader, atFollower := apiv1.NewPlacementsClient(c.Dial("client", l)), apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, atLeader, "a")
		awaitLeasedLookup(t, atFollower, "a")
		for f.Node.Group().LeaseLeft() > 0 { // no more reads
			time.Sleep(10 * time.Millisecond)
		}
		if took := removeFile(t, atLeader, "a"); took > 5*time.Millisecond {
			t.Errorf("the removal took %v, want at most 5ms", took)
		}
	})
}

// Read leases do not grow the log of an idle cluster.
func TestReadLease_IdleClusterWritesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		api := apiv1.NewPlacementsClient(c.Dial("client", c.Others(l)[0]))
		_, _ = lookupFile(t.Context(), api, "a")
		time.Sleep(3 * time.Minute)
		before := l.Node.Group().View().Index
		idle := time.Duration(longtest.Rounds(10, 1)) * time.Minute
		time.Sleep(idle)
		if after := l.Node.Group().View().Index; after != before {
			t.Errorf("in %v without a reader the log grew from %d to %d", idle, before, after)
		}
	})
}

// A stale read reports its maximum age. It fails if the state is older, or at a lower index, than
// the caller allows.
func TestReads_StaleAgeAndBounds(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		placeFile(t, api, "a")
		stale := func(age time.Duration, index uint64) (*apiv1.LookupResponse, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			req := &apiv1.LookupRequest{Kind: "file", Key: "a", Level: apiv1.Level_STALE, MinIndex: index}
			if age > 0 {
				req.MaxStaleness = durationpb.New(age)
			}
			return api.Lookup(ctx, req)
		}
		awaitLeasedLookup(t, api, "a")
		// The server gets a leadership confirmation if it needs one to bound the age.
		r, err := stale(100*time.Millisecond, 0)
		if err != nil || r.Read.Level != apiv1.Level_STALE || r.Read.Age == nil || r.Read.Age.AsDuration() > 100*time.Millisecond {
			t.Errorf("a stale lookup: got %v, %v, want the level STALE and an age of at most 100ms", r, err)
		}
		f.Isolate(true)
		time.Sleep(7 * time.Second)
		r, err = stale(0, 0)
		if age := r.GetRead().GetAge().AsDuration(); err != nil || age < 7*time.Second || age > 8*time.Second {
			t.Errorf("after a partition of 7s: got %v, %v, want an age of 7s to 8s", r, err)
		}
		if r, err := stale(5*time.Second, 0); nodetest.Reason(err) != apiv1.ReasonTooStale {
			t.Errorf("age 7s with a limit of 5s: got %v, %v, want TOO_STALE", r, err)
		}
		if r, err := stale(time.Minute, 0); err != nil {
			t.Errorf("age 7s with a limit of 1m: got %v, %v, want success", r, err)
		}
		// The other servers make progress.
		other := apiv1.NewPlacementsClient(c.Dial("client", l))
		placeFile(t, other, "b")
		seen, err := lookupFile(t.Context(), other, "b")
		if err != nil {
			t.Fatal(err)
		}
		if r, err := stale(0, seen.Read.Index); nodetest.Reason(err) != apiv1.ReasonTooStale {
			t.Errorf("at the missing index %d: got %v, %v, want TOO_STALE", seen.Read.Index, r, err)
		}
		f.Isolate(false)
		time.Sleep(2 * time.Second)
		if r, err := stale(0, seen.Read.Index); err != nil || r.Read.Index < seen.Read.Index {
			t.Errorf("at index %d, healed: got %v, %v, want at least that index", seen.Read.Index, r, err)
		}
		for _, bad := range []*apiv1.LookupRequest{
			{Kind: "file", Key: "a", Level: 7}, {Kind: "file", Key: "a", MaxStaleness: durationpb.New(time.Second)},
			{Kind: "file", Key: "a", Level: apiv1.Level_STALE, MaxStaleness: durationpb.New(-time.Second)},
		} {
			if r, err := api.Lookup(t.Context(), bad); nodetest.Reason(err) != apiv1.ReasonInvalidArgument {
				t.Errorf("%v: got %v, %v, want INVALID_ARGUMENT", bad, r, err)
			}
		}
		if r, err := api.Lookup(t.Context(), &apiv1.LookupRequest{Kind: "file", Key: "a", Level: apiv1.Level_LEADER, MinIndex: seen.Read.Index}); err != nil || r.Read.Level != apiv1.Level_LEADER {
			t.Errorf("by the leader: got %v, %v, want the level LEADER", r, err)
		}
	})
}

// Lookups on any server are linearizable under partitions, kills and lag. A lookup never returns an
// owner whose removal was acknowledged before it began, or one older than an earlier lookup
// returned.
func TestReadLease_LinearizableUnderFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		(&faultRun{t: t, c: c, random: rand.New(rand.NewPCG(0, 1))}).run(client)
	})
}

// faultRun is one run of the test. Its identity gets a new epoch after each removal, so the oldest
// epoch that a lookup may return only grows.
type faultRun struct {
	t      *testing.T
	c      *raftnodetest.Cluster
	random *rand.Rand

	mu      sync.Mutex
	seen    uint64 // the newest epoch that a caller has seen
	gone    uint64 // the newest epoch whose removal was acknowledged
	leased  int
	removed int
}

func (u *faultRun) run(client *lookupclient.Client) {
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	for _, s := range u.c.Servers {
		tasks.Go(func() { u.read(ctx, s) })
	}
	tasks.Go(func() { u.write(ctx, client) })
	for range longtest.Rounds(12, 4) {
		u.injectFault()
	}
	cancel()
	tasks.Wait()
	if u.leased < 20 || u.removed < longtest.Rounds(5, 2) {
		u.t.Errorf("%d lookups under leases, %d removals: too few to show anything", u.leased, u.removed)
	}
}

// injectFault injects one fault for a while.
func (u *faultRun) injectFault() {
	s := u.c.Servers[u.random.IntN(3)]
	o := u.c.Servers[(u.random.IntN(2)+1)%3]
	wait := func(most int) { time.Sleep(time.Duration(u.random.IntN(most)) * time.Millisecond) }
	switch u.random.IntN(4) {
	case 0:
		s.Isolate(true)
		wait(8000)
		s.Isolate(false)
	case 1:
		u.c.Network.Cut(s.Host, o.Host, true)
		wait(5000)
		u.c.Network.Cut(s.Host, o.Host, false)
	case 2:
		s.Kill()
		wait(3000)
		s.Start()
	case 3:
		u.c.Network.Delay(s.Host, o.Host, time.Duration(u.random.IntN(300))*time.Millisecond)
		wait(3000)
		u.c.Network.Delay(s.Host, o.Host, 0)
	}
	wait(3000)
}

func (u *faultRun) write(ctx context.Context, client *lookupclient.Client) {
	for ctx.Err() == nil {
		step, cancel := context.WithTimeout(ctx, 10*time.Second)
		p, _, err := client.Place(step, nodetest.File("x"))
		if err == nil {
			u.checkEpoch(uint64(p.Epoch), 0, 0, 0)
			time.Sleep(time.Duration(rand.IntN(200)) * time.Millisecond) // a removal may take no time
			if err = client.Remove(step, nodetest.File("x"), p.Epoch, nil); err == nil {
				u.mu.Lock()
				u.gone = max(u.gone, uint64(p.Epoch))
				u.removed++
				u.mu.Unlock()
			}
		}
		cancel()
		time.Sleep(time.Duration(rand.IntN(700)) * time.Millisecond)
	}
}

// checkEpoch checks and records an epoch that a call returned. seen and gone are the values from
// when the call began.
func (u *faultRun) checkEpoch(epoch, seen, gone uint64, by apiv1.Level_Name) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if epoch < seen || epoch <= gone {
		u.t.Errorf("a %v lookup returned epoch %d, but before it began %d was returned and %d was removed", by, epoch, seen, gone)
	}
	u.seen = max(u.seen, epoch)
	if by == apiv1.Level_LEASED {
		u.leased++
	}
}

func (u *faultRun) read(ctx context.Context, s *raftnodetest.Server) {
	conn := u.c.Dial("client-"+s.Name, s)
	api := apiv1.NewPlacementsClient(conn)
	for ctx.Err() == nil {
		u.mu.Lock()
		seen, gone := u.seen, u.gone
		u.mu.Unlock()
		if r, err := lookupFile(ctx, api, "x"); err == nil {
			u.checkEpoch(r.Placement.Epoch, seen, gone, r.Read.Level)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// joinRoomOwner returns a member that owns room/1.
func joinRoomOwner(t *testing.T, c *raftnodetest.Cluster, leader *raftnodetest.Server, client *lookupclient.Client) *lookupclient.Member {
	t.Helper()
	m, err := client.Join(t.Context(), lookupclient.MemberConfig{
		Name: "m2", Address: "m2:1", Now: nodetest.MemberNow,
		Kinds: map[string]lookupclient.Kind{"room": {}},
	})
	if err == nil {
		_, err = apiv1.NewPlacementsClient(c.Dial("client", leader)).Place(t.Context(), &apiv1.PlaceRequest{Kind: "room", Key: "1"})
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// partitionLeaseHolder partitions a follower that serves room/1 under its read lease. The returned
// function looks up room/1 there.
func partitionLeaseHolder(t *testing.T, c *raftnodetest.Cluster, follower *raftnodetest.Server) (room func() (*apiv1.LookupResponse, error)) {
	t.Helper()
	api := apiv1.NewPlacementsClient(c.Dial("client", follower))
	room = func() (*apiv1.LookupResponse, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		return api.Lookup(ctx, &apiv1.LookupRequest{Kind: "room", Key: "1"})
	}
	for range 20 {
		if r, err := room(); err == nil && r.Read.Level == apiv1.Level_LEASED {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	follower.Isolate(true)
	return room
}

// Once any caller, including the owner, learns that a placement has ended, no server may still
// return it.
func TestReadLease_LeaveWaitsForHolders(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault))
		f := c.Others(l)[0]
		m := joinRoomOwner(t, c, l, client)
		defer m.Close()
		room := partitionLeaseHolder(t, c, f)
		left := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			left <- m.Leave(ctx)
		}()
		shown := 0
		for {
			select {
			case err := <-left:
				if err != nil {
					t.Errorf("leave: %v", err)
				}
				if r, err := room(); err == nil {
					t.Errorf("%s returns %v after the leave, want an error", f.Name, r)
				}
				members, err := apiv1.NewMembersClient(c.Dial("client", l)).ListMembers(t.Context(), &apiv1.ListMembersRequest{})
				if err != nil || slices.ContainsFunc(members.Members, func(m *apiv1.Member) bool { return m.Name == "m2" && m.State != apiv1.Member_LEFT }) {
					t.Errorf("the members are %v, %v, want m2 to have left", members, err)
				}
				if shown == 0 {
					t.Error("the follower had no lease, so the test proves nothing")
				}
				return
			case <-time.After(20 * time.Millisecond):
				if _, err := room(); err == nil {
					shown++
				}
			}
		}
	})
}

// The response to a release says that the identity is free, so it waits for a partitioned server
// that still returns the old owner.
func TestReadLease_ReleaseWaitsForHolders(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault))
		f := c.Others(l)[0]
		atLeader := apiv1.NewPlacementsClient(c.Dial("client", l))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		member, err := apiv1.NewMembersClient(c.Dial("m2", l)).Session(ctx)
		if err != nil {
			t.Fatal(err)
		}
		send := func(m *apiv1.FromMember) {
			t.Helper()
			if err := member.Send(m); err != nil {
				t.Fatal(err)
			}
		}
		outcome := func(of string) {
			t.Helper()
			for {
				m, err := member.Recv()
				if err != nil {
					t.Fatalf("%s: %v", of, err)
				}
				if m.GetOutcome() != nil {
					return
				}
			}
		}
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m2", Address: "m2:1", Kinds: []string{"room"}}}}})
		if _, err := member.Recv(); err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = atLeader.Place(ctx, &apiv1.PlaceRequest{Kind: "room", Key: "1"}) }() // blocks until the member confirms
		var held []*apiv1.Held
		for held == nil {
			m, err := member.Recv()
			if err != nil {
				t.Fatal(err)
			}
			held = m.GetActivate().GetHeld()
		}
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: held}}})
		outcome("confirm")
		room := partitionLeaseHolder(t, c, f)
		if _, err := room(); err != nil {
			t.Fatalf("the follower has no lease, so the test proves nothing: %v", err)
		}
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: held}}})
		outcome("release")
		if r, err := room(); err == nil {
			t.Errorf("%s returns %v after the release, want an error", f.Name, r)
		}
	})
}

// Placements that a member never activated end when it leaves. Once the leave is acknowledged, no
// server may still return them.
func TestReadLease_LeaveWithoutActivationWaits(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		propose(t, c, &fsm.SetKind{Kind: "room", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}})
		time.Sleep(lease.Stretch(raftnode.ReadLeaseDefault))
		f := c.Others(l)[0]
		m := joinRoomOwner(t, c, l, client)
		defer m.Close()
		room := partitionLeaseHolder(t, c, f)
		begin := time.Now()
		if err := m.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		took := time.Since(begin)
		r, err := room()
		if err == nil {
			t.Errorf("the leave took %v and %s still returns %v, want an error", took, f.Name, r)
		}
		t.Logf("left after %v; the follower says %v", took, err)
	})
}
