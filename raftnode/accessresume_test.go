package raftnode_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// openMemberStream opens a member stream as the caller shop, and returns the first response. A
// follower relays the stream.
func openMemberStream(r *nodetest.RoleCluster, s *raftnodetest.Server, p mtls.Profile, first *apiv1.FromMember) (grpc.BidiStreamingClient[apiv1.FromMember, apiv1.ToMember], *apiv1.Welcome, error) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(context.Background(), apiv1.RelayHeader, r.Leader(nil).Name))
	r.Cleanup(cancel)
	stream := nodetest.Must(apiv1.NewMembersClient(r.Caller(s, r.Issue("shop", p))).Session(ctx))
	_ = stream.Send(first) // Recv returns the status
	m, err := stream.Recv()
	return stream, m.GetWelcome(), err
}

func joinHosting(kinds ...string) *apiv1.FromMember {
	return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m1", Address: "m1:1", Weight: 1, Kinds: kinds}}}}
}

func TestRolesResume(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		time.Sleep(time.Second)
		leader, narrowed := c.Leader(nil), mtls.Profile{Role: role.Member, Kinds: []string{"cart"}}
		_, joined, err := openMemberStream(c, leader, mtls.Profile{Role: role.Member}, joinHosting("cart", "order"))
		if joined == nil {
			t.Fatal(err)
		}
		resume := &apiv1.FromMember{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: joined.Incarnation, Cluster: joined.Cluster}}}
		for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
			_, _, err := openMemberStream(c, s, narrowed, resume)
			nodetest.WantReason(t, "fewer kinds at "+s.Name, err, apiv1.ReasonPermissionDenied, `hosts kind "order"`)
			_, _, err = openMemberStream(c, s, mtls.Profile{Role: role.Client}, resume)
			nodetest.WantReason(t, "a lower role at "+s.Name, err, apiv1.ReasonPermissionDenied, "needs role member")
			if _, welcome, err := openMemberStream(c, s, mtls.Profile{Role: role.Member, Kinds: []string{"cart", "order"}}, resume); welcome == nil {
				t.Errorf("all its kinds at %s: got %v, want a Welcome", s.Name, err)
			}
		}

		// Declaring the incarnation stopped would free its orders before its lease has expired.
		stream, _, err := openMemberStream(c, leader, narrowed, joinHosting("cart"))
		if err != nil {
			t.Fatal(err)
		}
		_ = stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_DeclareStopped{DeclareStopped: &apiv1.DeclareStopped{Incarnation: joined.Incarnation}}})
		if got, err := stream.Recv(); got.GetDeclaredStopped().GetReason() != string(apiv1.ReasonPermissionDenied) {
			t.Errorf("DeclareStopped: got %v, %v, want PERMISSION_DENIED", got, err)
		}
	})
}

func TestRolesRestoreWait(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		time.Sleep(time.Second)
		c.Restore(nodetest.Must(c.Leader(nil).Node.FreshView(t.Context())))
		leader := c.Leader(nil)
		time.Sleep(5 * time.Second)
		name, wait, _ := fsm.FormerHolders(nodetest.Must(leader.Node.FreshView(t.Context())))
		release := &apiv1.ReleaseLockRequest{Name: name, Session: uint64(wait.Session)}
		for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
			limited := c.Caller(s, c.Issue("ops", mtls.Profile{Role: role.Operator, Kinds: []string{"cart"}}))
			for way, err := range map[string]error{
				"release": limited.Call(t.Context(), apiv1.Locks_ReleaseLock_FullMethodName, release),
				"close":   limited.Call(t.Context(), apiv1.Sessions_CloseSession_FullMethodName, &apiv1.CloseSessionRequest{Session: release.Session}),
				"renew":   limited.Call(t.Context(), apiv1.Sessions_KeepSession_FullMethodName, &apiv1.KeepSessionRequest{Session: release.Session}),
			} {
				nodetest.WantReason(t, way+" at "+s.Name, err, apiv1.ReasonPermissionDenied, "affects every kind")
			}
		}
		if err := c.Caller(leader, c.Issue("ops", mtls.Profile{Role: role.Operator})).Call(t.Context(), apiv1.Locks_ReleaseLock_FullMethodName, release); err != nil {
			t.Errorf("an operator of all kinds: %v", err)
		}
	})
}
