package raftnode_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// disconnectingStream is the stream of a member that joins and disconnects before the response.
type disconnectingStream struct {
	grpc.BidiStreamingServer[apiv1.FromMember, apiv1.ToMember]
	ctx    context.Context
	joined bool
}

func (s *disconnectingStream) Context() context.Context { return s.ctx }

func (s *disconnectingStream) SendHeader(metadata.MD) error { return nil }

func (s *disconnectingStream) Recv() (*apiv1.FromMember, error) {
	if s.joined {
		<-s.ctx.Done()
		return nil, s.ctx.Err()
	}
	s.joined = true
	return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m1", Address: "h:1", Kinds: []string{"file"}}}}}, nil
}

func (s *disconnectingStream) Send(*apiv1.ToMember) error {
	return errors.New("the transport is closing")
}

// A member that disconnects before its welcome message is not left attached.
func TestMemberStream_DisconnectBeforeWelcome(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		if err := s.Node.ServeMember(&disconnectingStream{ctx: ctx}); err == nil {
			t.Fatal("the stream succeeded although its welcome message failed")
		}
		m := s.Node.Group().View().Roster.Find("m1")
		if m == nil {
			t.Fatal("m1 has not joined")
		}
		if s.Node.HasSession(m.Incarnation) {
			t.Error("m1 is still attached to the leader")
		}
	})
}

// A deposed leader that does not know it yet must not report a member or server as unknown.
func TestDeposedLeader_DoesNotReportUnknown(t *testing.T) {
	// The deposed leader has longer timeouts than the others. Its heartbeats are up to 400 ms apart,
	// so followers with the profile "local" would replace it before the test isolates it.
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		c.Timing = "lan"
		if c.Name == "s1" {
			c.Timing = "wan"
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		former, late := c.Servers[0], c.Add("s4")
		for l := c.Leader(nil); l != former; l = c.Leader(nil) {
			if _, err := apiv1.NewClusterClient(c.Dial("client", l)).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: former.Name}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		conn := c.Dial("client", former)
		if _, err := apiv1.NewMembersClient(conn).DrainMember(ctx, &apiv1.DrainMemberRequest{Name: "m1"}); nodetest.Reason(err) != apiv1.ReasonMemberUnknown {
			t.Fatalf("drain before the join: got %v, want MEMBER_UNKNOWN", err)
		}
		former.Isolate(true)
		l := c.Leader(former)
		mustApply(t, l, &fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"file"}}})
		late.Start()
		if _, err := l.Node.Group().Await(ctx, func(v *snapshot.View) bool { _, ok := v.Server(late.Name); return ok }); err != nil {
			t.Fatal(err)
		}
		if !former.Node.IsLeader() {
			t.Fatal("the deposed leader stepped down before the test could call it")
		}
		within, end := context.WithTimeout(ctx, 5*time.Second)
		defer end()
		var tasks sync.WaitGroup
		tasks.Go(func() {
			_, err := apiv1.NewMembersClient(conn).DrainMember(within, &apiv1.DrainMemberRequest{Name: "m1"})
			if r := nodetest.Reason(err); r != apiv1.ReasonNoLeader && r != apiv1.ReasonNoQuorum {
				t.Errorf("DrainMember: got %v, want NO_LEADER or NO_QUORUM", err)
			}
		})
		tasks.Go(func() {
			_, err := apiv1.NewClusterClient(conn).RemoveServer(within, &apiv1.RemoveServerRequest{Name: late.Name})
			if r := nodetest.Reason(err); r != apiv1.ReasonNoLeader && r != apiv1.ReasonNoQuorum {
				t.Errorf("RemoveServer: got %v, want NO_LEADER or NO_QUORUM", err)
			}
		})
		tasks.Wait()
	})
}

// A member rejoins, and then a caller that got no response retries its drain request. The retry
// must not drain the new incarnation, and still counts as the same request.
func TestDrainMember_RetryAfterRejoin(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		join := func() {
			mustApply(t, l, &fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"file"}}})
		}
		api := apiv1.NewMembersClient(c.Dial("client", l))
		req := &apiv1.DrainMemberRequest{Name: "m1", Retry: &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8G"}}
		join()
		first, err := api.DrainMember(t.Context(), req)
		if err != nil || !first.Changed {
			t.Fatalf("drain: got %v, %v, want a change", first, err)
		}
		req.Retry.Again, req.Retry.KnownIndex = true, first.Read.Index-1
		if again, err := api.DrainMember(t.Context(), req); err != nil || !again.Changed {
			t.Errorf("retry: got %v, %v, want the first result", again, err)
		}
		join()
		if _, err := api.DrainMember(t.Context(), req); nodetest.Reason(err) != apiv1.ReasonMemberExpired {
			t.Errorf("retry after the rejoin: got %v, want MEMBER_EXPIRED", err)
		}
		if m := l.Node.Group().View().Roster.Find("m1"); m.State != placement.MemberLive {
			t.Errorf("the new incarnation is %v, want live", m.State)
		}
	})
}

// A drain that names an incarnation must not reach the process that has replaced it.
func TestDrainMember_Incarnation(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		current := func() *placement.Member { return l.Node.Group().View().Roster.Find("m1") }
		join := func() uint64 {
			mustApply(t, l, &fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"file"}}})
			return uint64(current().Incarnation)
		}
		api := apiv1.NewMembersClient(c.Dial("client", l))
		replaced, replacement := join(), join()
		_, err := api.DrainMember(t.Context(), &apiv1.DrainMemberRequest{Name: "m1", Incarnation: replaced})
		if nodetest.Reason(err) != apiv1.ReasonMemberExpired || current().State != placement.MemberLive {
			t.Errorf("drain of the replaced incarnation: got %v and a %v member, want MEMBER_EXPIRED and a live one", err, current().State)
		}
		_, err = api.DrainMember(t.Context(), &apiv1.DrainMemberRequest{Name: "m1", Incarnation: replacement})
		if err != nil || current().State != placement.MemberDraining {
			t.Errorf("drain of the current incarnation: got %v and a %v member, want a draining one", err, current().State)
		}
	})
}

// mustApply commits a command on the leader, and checks that the state machine accepts it.
func mustApply(t *testing.T, leader *raftnodetest.Server, body fsm.Body) {
	t.Helper()
	r, err := leader.Node.Group().Propose(t.Context(), nodetest.Must(fsm.Encode(fsm.Command{Body: body})))
	if err != nil || !r.Verdict.OK() {
		t.Fatalf("%T: got %v, %v, want it applied", body, r.Verdict, err)
	}
}
