package api

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}

// A rejected retry has an unknown outcome, because an earlier attempt may have placed the identity.
func TestPlace_RejectedRetryIsUnknown(t *testing.T) {
	for _, err := range []error{context.DeadlineExceeded, raftgroup.ErrQueueFull, raftgroup.ErrNotLeader} {
		first, again := placeOp{}, placeOp{command: fsm.Command{Again: true}}
		if r := reasonOf(first.handleResult(fsm.Result{}, err)); r == apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v at first: %s", err, r)
		}
		if r := reasonOf(again.handleResult(fsm.Result{}, err)); r != apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v when it is made again: %s, want %s", err, r, apiv1.ReasonOutcomeUnknown)
		}
	}
}

// follower is a Backend that is not the leader.
type follower struct {
	serving.Backend
	quorum bool
}

func (f *follower) Self() serving.Self              { return serving.Self{Name: "s1"} }
func (f *follower) Cluster() string                 { return "c" }
func (f *follower) Group() *raftgroup.Group         { return nil }
func (f *follower) Driver() *leader.Driver          { return nil }
func (f *follower) Quorum(ctx context.Context) bool { return f.quorum }
func (f *follower) ReadView(ctx context.Context) (*snapshot.View, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A server without a cluster reports that before the caller's deadline.
func TestServer_NoClusterFailsBeforeDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(&follower{}, nil)
		handle := func(ctx context.Context, req any) (any, error) { return s.Place(ctx, req.(*apiv1.PlaceRequest)) }
		info := &grpc.UnaryServerInfo{FullMethod: apiv1.Placements_Place_FullMethodName}
		for _, limit := range []time.Duration{time.Second, 0} {
			ctx, cancel := t.Context(), func() {}
			if limit != 0 {
				ctx, cancel = context.WithTimeout(ctx, limit)
			}
			begin := time.Now()
			_, err := s.Unary(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"}, info, handle)
			if took := time.Since(begin); reasonOf(err) != apiv1.ReasonNoLeader || limit != 0 && took >= limit || took > apiv1.PlaceTimeoutDefault {
				t.Errorf("with %v: %v after %v", limit, err, took)
			}
			cancel()
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := s.Unary(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"}, info, handle); status.Code(err) != codes.Canceled {
			t.Errorf("the caller went away: %v", err)
		}
		if _, err := s.BoundedReadView(t.Context()); reasonOf(err) != apiv1.ReasonNoLeader {
			t.Errorf("view: %v", err)
		}
		if r := s.Role(); r != apiv1.Role_FORMING {
			t.Errorf("role %v", r)
		}
	})
}

func TestUnaryPeer_RecordsForwarder(t *testing.T) {
	s := New(&follower{}, nil)
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(serving.ForwardedHeader, "s2"))
	got := ""
	_, err := s.UnaryPeer(ctx, nil, nil, func(ctx context.Context, _ any) (any, error) {
		got = serving.ForwardedBy(ctx)
		return nil, errors.New("x")
	})
	if got != "s2" || reasonOf(err) != apiv1.ReasonInternal {
		t.Errorf("forwarded by %q, %v", got, err)
	}
	if got := serving.ForwardedBy(ctx); got != "" {
		t.Errorf("on the public port %q is believed", got)
	}
}

// Only the settled phase yields no error.
func TestRequireSettled_EveryPhase(t *testing.T) {
	id, owner := placement.Identity{Kind: "file", Key: "a"}, &placement.Member{ID: "m1"}
	s := New(&follower{}, nil)
	for phase, want := range map[placement.Phase]apiv1.Reason{
		placement.Absent: apiv1.ReasonNotPlaced, placement.Pending: apiv1.ReasonUnsettled, placement.Settled: "", placement.Tombstone: apiv1.ReasonUnsettled,
	} {
		err := s.requireSettled(snapshot.Empty(), id, placement.Entry{Phase: phase, Epoch: 7}, owner)
		_, data, _ := apiv1.ReasonOf(err)
		if reasonOf(err) != want || (err == nil) != (phase == placement.Settled) {
			t.Errorf("%v: %v, want %q", phase, err, want)
		}
		if want == apiv1.ReasonUnsettled && data["epoch"] != "7" || phase == placement.Pending && data["member"] != "m1" {
			t.Errorf("%v: metadata %v", phase, data)
		}
	}
}
