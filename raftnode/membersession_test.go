package raftnode_test

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// leaving is the stream of a member that joins and disconnects before the response.
type leaving struct {
	grpc.BidiStreamingServer[apiv1.FromMember, apiv1.ToMember]
	ctx   context.Context
	asked bool
}

func (s *leaving) Context() context.Context { return s.ctx }

func (s *leaving) Recv() (*apiv1.FromMember, error) {
	if s.asked {
		<-s.ctx.Done()
		return nil, s.ctx.Err()
	}
	s.asked = true
	return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m1", Address: "h:1", Kinds: []string{"file"}}}}}, nil
}

func (s *leaving) Send(*apiv1.ToMember) error { return errors.New("the transport is closing") }

// A member that disconnects before its welcome message is not left attached.
func TestMemberStream_DisconnectBeforeWelcome(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		if err := s.Node.ServeMember(&leaving{ctx: ctx}); err == nil {
			t.Fatal("it was welcomed")
		}
		m := s.Node.Group().View().Roster.Find("m1")
		if m == nil {
			t.Fatal("it has not joined")
		}
		if s.Node.HasSession(m.Incarnation) {
			t.Error("it has a session")
		}
	})
}
