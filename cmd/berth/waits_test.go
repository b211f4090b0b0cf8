package main

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// slowServer is a server whose operations take a while, or fail because it has no leader.
type slowServer struct {
	apiv1.UnimplementedPlacementsServer
	apiv1.UnimplementedMembersServer
	takes     time.Duration
	hasLeader bool
	attempts  atomic.Int32
	since     atomic.Pointer[time.Time] // the time of the first request
}

// done waits up to the request's wait time, and reports whether the operation has completed.
func (s *slowServer) done(wait *durationpb.Duration) (bool, error) {
	s.attempts.Add(1)
	if !s.hasLeader {
		return false, apiv1.Status(apiv1.ReasonNoLeader, "x", nil, 0).Err()
	}
	now := time.Now()
	s.since.CompareAndSwap(nil, &now)
	left := s.takes - time.Since(*s.since.Load())
	time.Sleep(min(wait.AsDuration(), max(left, 0)))
	return left <= wait.AsDuration(), nil
}

func (s *slowServer) Remove(_ context.Context, req *apiv1.RemoveRequest) (*apiv1.RemoveResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.RemoveResponse{Done: done, WaitsFor: "it"}, err
}

func (s *slowServer) Move(_ context.Context, req *apiv1.MoveRequest) (*apiv1.MoveResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.MoveResponse{Done: done, WaitsFor: "it", Placement: &apiv1.Placement{Member: req.To}}, err
}

func (s *slowServer) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	return &apiv1.ListMembersResponse{}, nil
}

func (s *slowServer) ExpireMember(_ context.Context, req *apiv1.ExpireMemberRequest) (*apiv1.ExpireMemberResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.ExpireMemberResponse{Done: done, WaitsFor: "it"}, err
}

// --wait bounds only the wait for completion, and --timeout bounds the request. The request is sent
// even with --wait 0, and a cluster without a leader is retried only for --timeout.
func TestWait_IndependentOfTimeout(t *testing.T) {
	for _, name := range []string{"remove cart/1", "move cart/1 --to m", "member expire m"} {
		for _, tt := range []struct {
			server      *slowServer
			wait        time.Duration
			want        int
			least, most time.Duration
		}{
			{&slowServer{hasLeader: true}, 0, 0, 0, 0},
			{&slowServer{hasLeader: true, takes: 100 * time.Millisecond}, 0, 0, 100 * time.Millisecond, 100 * time.Millisecond},
			{&slowServer{hasLeader: true, takes: time.Minute}, 0, cli.ExitUnsettled, 0, time.Second},
			{&slowServer{hasLeader: true, takes: time.Minute}, 5 * time.Second, cli.ExitUnsettled, 5 * time.Second, 5 * time.Second},
			{&slowServer{hasLeader: true, takes: 10 * time.Second}, time.Minute, 0, 10 * time.Second, 10 * time.Second},
			{&slowServer{}, 0, cli.ExitUnavailable, time.Second, 3 * time.Second},
			{&slowServer{}, 20 * time.Second, cli.ExitUnavailable, time.Second, 3 * time.Second},
		} {
			s := tt.server
			register := func(g *grpc.Server) { apiv1.RegisterPlacementsServer(g, s); apiv1.RegisterMembersServer(g, s) }
			status, _, stderr, took := timeAgainst(t, register, strings.Fields(name+" --wait "+tt.wait.String())...)
			if took < tt.least || took > tt.most {
				t.Errorf("%s --wait %v of an operation of %v took %v, want %v to %v", name, tt.wait, s.takes, took, tt.least, tt.most)
			}
			if status != tt.want || s.attempts.Load() == 0 {
				t.Errorf("%s --wait %v of an operation of %v: %q, status %d, want %d", name, tt.wait, s.takes, stderr, status, tt.want)
			}
		}
	}
}

// leaderlessServer is a server that waits for a leader until the call's deadline, or for ten
// seconds.
type leaderlessServer struct {
	apiv1.UnimplementedSnapshotsServer
}

func (leaderlessServer) awaitLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	<-ctx.Done()
	return apiv1.Status(apiv1.ReasonNoLeader, "x", nil, 0).Err()
}

func (s leaderlessServer) Save(_ *apiv1.SaveRequest, stream grpc.ServerStreamingServer[apiv1.SaveResponse]) error {
	return s.awaitLeader(stream.Context())
}

// Downloading the state has no deadline, but a missing leader is reported within --timeout.
func TestFetch_HonorsTimeoutWithoutLeader(t *testing.T) {
	status, _, stderr, took := timeAgainst(t, func(g *grpc.Server) {
		apiv1.RegisterSnapshotsServer(g, leaderlessServer{})
	}, "plan", "--replace-all")
	if took > fakeTimeout || status != cli.ExitUnavailable {
		t.Errorf("with --timeout %v, it exited after %v: %q, status %d; want ExitUnavailable in time", fakeTimeout, took, stderr, status)
	}
}

// expireRecorder is a server that records ExpireMember requests.
type expireRecorder struct {
	apiv1.UnimplementedMembersServer
	expire  []*apiv1.ExpireMemberRequest
	respond func(call int) (*apiv1.ExpireMemberResponse, error)
}

func (s *expireRecorder) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	left := durationpb.New(time.Second)
	return &apiv1.ListMembersResponse{Members: []*apiv1.Member{
		{Name: "host-1", Incarnation: 3, State: apiv1.Member_EXPIRED}, {Name: "host-1", Incarnation: 5, State: apiv1.Member_SUPERSEDED, LeaseLeft: left},
		{Name: "host-1", Incarnation: 7, State: apiv1.Member_LIVE, LeaseLeft: left}, {Name: "host-2", Incarnation: 9, State: apiv1.Member_LIVE, LeaseLeft: left},
	}}, nil
}

func (s *expireRecorder) ExpireMember(_ context.Context, req *apiv1.ExpireMemberRequest) (*apiv1.ExpireMemberResponse, error) {
	s.expire = append(s.expire, req)
	return s.respond(len(s.expire))
}

// The process may rejoin immediately, and a retry must not expire its new incarnation.
func TestExpire_PinsIncarnations(t *testing.T) {
	s := &expireRecorder{respond: func(call int) (*apiv1.ExpireMemberResponse, error) {
		switch call {
		case 1:
			return nil, apiv1.Status(apiv1.ReasonOutcomeUnknown, "x", nil, 0).Err()
		case 2:
			return &apiv1.ExpireMemberResponse{Incarnations: []uint64{5, 7}, WaitsFor: "the lease"}, nil
		}
		return &apiv1.ExpireMemberResponse{Incarnations: []uint64{5, 7}, Done: true}, nil
	}}
	status, _, stderr := runAgainst(t, func(g *grpc.Server) { apiv1.RegisterMembersServer(g, s) }, "member", "expire", "host-1")
	if status != 0 || len(s.expire) != 3 || stderr != "waiting for the lease\n" {
		t.Errorf("got %d calls and %q, want 3 and one note about the lease", len(s.expire), stderr)
	}
	for i, req := range s.expire {
		if !slices.Equal(req.Incarnations, []uint64{5, 7}) {
			t.Errorf("call %d names the incarnations %v, want [5 7]", i+1, req.Incarnations)
		}
	}
}

// rejoiningServer is a server whose member loses its lease during a drain and rejoins.
type rejoiningServer struct {
	apiv1.UnimplementedMembersServer
	polls int
}

func (*rejoiningServer) DrainMember(context.Context, *apiv1.DrainMemberRequest) (*apiv1.DrainMemberResponse, error) {
	return &apiv1.DrainMemberResponse{Member: &apiv1.Member{Name: "host-1"}}, nil
}

func (s *rejoiningServer) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	s.polls++
	if s.polls < 3 {
		return &apiv1.ListMembersResponse{Members: []*apiv1.Member{{Name: "host-1", Incarnation: 5, State: apiv1.Member_DRAINING, Settled: 9}}}, nil
	}
	return &apiv1.ListMembersResponse{Members: []*apiv1.Member{{Name: "host-1", Incarnation: 7, State: apiv1.Member_LIVE}}}, nil
}

// An operator who waits for a drain is about to stop the machine. A member that has rejoined can
// receive placements again, so the drain fails even if it owns nothing.
func TestDrain_FailsIfMemberRejoins(t *testing.T) {
	register := func(g *grpc.Server) { apiv1.RegisterMembersServer(g, &rejoiningServer{}) }
	status, _, stderr := runAgainst(t, register, "member", "drain", "host-1", "--wait", "1m")
	if status != cli.ExitLost || !strings.Contains(stderr, "no longer draining") || strings.Contains(stderr, "owns nothing") {
		t.Errorf("got status %d and %q, want ExitLost because it is no longer draining", status, stderr)
	}
}
