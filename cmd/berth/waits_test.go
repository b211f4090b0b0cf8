package main

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// slow is a server that is asked for what takes a while, or for what it cannot do without a leader.
type slow struct {
	apiv1.UnimplementedPlacementsServer
	apiv1.UnimplementedMembersServer
	takes    time.Duration
	leaders  bool
	attempts atomic.Int32
	since    atomic.Pointer[time.Time] // when it was asked for first
}

// done waits as long as a call asks for, and says whether it has come about.
func (s *slow) done(wait *durationpb.Duration) (bool, error) {
	if s.attempts.Add(1); !s.leaders {
		return false, apiv1.Status(apiv1.ReasonNoLeader, "x", nil, 0).Err()
	}
	now := time.Now()
	s.since.CompareAndSwap(nil, &now)
	left := s.takes - time.Since(*s.since.Load())
	time.Sleep(min(wait.AsDuration(), max(left, 0)))
	return left <= wait.AsDuration(), nil
}

func (s *slow) Remove(_ context.Context, req *apiv1.RemoveRequest) (*apiv1.RemoveResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.RemoveResponse{Done: done, WaitsFor: "it"}, err
}

func (s *slow) Move(_ context.Context, req *apiv1.MoveRequest) (*apiv1.MoveResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.MoveResponse{Done: done, WaitsFor: "it", Placement: &apiv1.Placement{Member: req.To}}, err
}

func (s *slow) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	return &apiv1.ListMembersResponse{}, nil
}

func (s *slow) ExpireMember(_ context.Context, req *apiv1.ExpireMemberRequest) (*apiv1.ExpireMemberResponse, error) {
	done, err := s.done(req.Wait)
	return &apiv1.ExpireMemberResponse{Done: done, WaitsFor: "it"}, err
}

// --wait bounds the waiting, and --timeout the asking: what is not waited for is asked for all the same, and servers without a leader are
// not asked for longer than any call.
func TestWait_BoundsTheWaitingAlone(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "1"}
	for name, run := range map[string]func(context.Context, *app, *lookupclient.Client, time.Duration) error{
		"remove": func(ctx context.Context, a *app, c *lookupclient.Client, wait time.Duration) error {
			return a.remove(ctx, c, id, 0, wait)
		},
		"move": func(ctx context.Context, a *app, c *lookupclient.Client, wait time.Duration) error {
			return a.move(ctx, c, lookupclient.MoveRequest{Identity: id, To: "m"}, wait)
		},
		"member expire": func(ctx context.Context, a *app, c *lookupclient.Client, wait time.Duration) error {
			return a.expire(ctx, c, "m", wait)
		},
	} {
		for _, tt := range []struct {
			server      *slow
			wait        time.Duration
			want        int
			least, most time.Duration
		}{
			{&slow{leaders: true}, 0, 0, 0, 0},
			{&slow{leaders: true, takes: 100 * time.Millisecond}, 0, 0, 100 * time.Millisecond, 100 * time.Millisecond},
			{&slow{leaders: true, takes: time.Minute}, 0, exitUnsettled, 0, time.Second},
			{&slow{leaders: true, takes: time.Minute}, 5 * time.Second, exitUnsettled, 5 * time.Second, 5 * time.Second},
			{&slow{leaders: true, takes: 10 * time.Second}, time.Minute, 0, 10 * time.Second, 10 * time.Second},
			{&slow{}, 0, exitUnavailable, time.Second, 3 * time.Second},
			{&slow{}, 20 * time.Second, exitUnavailable, time.Second, 3 * time.Second},
		} {
			s := tt.server
			asks(t, func(g *grpc.Server) { apiv1.RegisterPlacementsServer(g, s); apiv1.RegisterMembersServer(g, s) }, func(ctx context.Context, a *app, c *lookupclient.Client) {
				begin := time.Now()
				err := run(ctx, a, c, tt.wait)
				if took := time.Since(begin); took < tt.least || took > tt.most {
					t.Errorf("%s --wait %v of what takes %v ends after %v", name, tt.wait, s.takes, took)
				}
				if got := a.report(ctx, err); got != tt.want || s.attempts.Load() == 0 {
					t.Errorf("%s --wait %v of what takes %v: %v, status %d, want %d", name, tt.wait, s.takes, err, got, tt.want)
				}
			})
		}
	}
}

// leaderless is a server that looks for a leader for as long as a call may take, which is ten seconds when nobody says.
type leaderless struct {
	apiv1.UnimplementedSnapshotsServer
	apiv1.UnimplementedKindsServer
}

func (leaderless) looks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	<-ctx.Done()
	return apiv1.Status(apiv1.ReasonNoLeader, "x", nil, 0).Err()
}

func (s leaderless) Save(_ *apiv1.SaveRequest, stream grpc.ServerStreamingServer[apiv1.SaveResponse]) error {
	return s.looks(stream.Context())
}

func (s leaderless) ListKinds(ctx context.Context, _ *apiv1.ListKindsRequest) (*apiv1.ListKindsResponse, error) {
	return nil, s.looks(ctx)
}

// Fetching the state may take long, but not finding out that nobody leads.
func TestFetch_NobodyLeads_HeedsTheTimeout(t *testing.T) {
	asks(t, func(g *grpc.Server) {
		apiv1.RegisterSnapshotsServer(g, leaderless{})
		apiv1.RegisterKindsServer(g, leaderless{})
	}, func(ctx context.Context, a *app, c *lookupclient.Client) {
		begin := time.Now()
		_, err := a.fetch(ctx, c)
		if took, status := time.Since(begin), a.report(ctx, err); took > a.timeout || status != exitUnavailable {
			t.Errorf("with --timeout %v it ends after %v: %v, status %d", a.timeout, took, err, status)
		}
	})
}

// asked is a server that notes what it is asked to end.
type asked struct {
	apiv1.UnimplementedMembersServer
	expire []*apiv1.ExpireMemberRequest
	answer func(call int) (*apiv1.ExpireMemberResponse, error)
}

func (s *asked) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	left := durationpb.New(time.Second)
	return &apiv1.ListMembersResponse{Members: []*apiv1.Member{
		{Name: "host-1", Incarnation: 3, State: apiv1.Member_EXPIRED}, {Name: "host-1", Incarnation: 5, State: apiv1.Member_SUPERSEDED, LeaseLeft: left},
		{Name: "host-1", Incarnation: 7, State: apiv1.Member_LIVE, LeaseLeft: left}, {Name: "host-2", Incarnation: 9, State: apiv1.Member_LIVE, LeaseLeft: left},
	}}, nil
}

func (s *asked) ExpireMember(_ context.Context, req *apiv1.ExpireMemberRequest) (*apiv1.ExpireMemberResponse, error) {
	s.expire = append(s.expire, req)
	return s.answer(len(s.expire))
}

// asks runs f in virtual time with a command line whose only server is s, and returns what was said.
func asks(t *testing.T, register func(*grpc.Server), f func(ctx context.Context, a *app, c *lookupclient.Client)) (said string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network := raftnodetest.NewNetwork()
		l, err := network.Host("s1").Listen("s1:7420")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.WaitForHandlers(true)) // what sleeps when time ends would never end
		register(server)
		go func() { _ = server.Serve(l) }() // ends with Stop
		defer server.Stop()
		const timeout = 2 * time.Second
		c, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420"}, Dial: network.Host("client").Dial, Timeout: timeout})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()
		var errs bytes.Buffer
		f(t.Context(), &app{out: io.Discard, err: &errs, timeout: timeout, printer: output.Printer{Format: output.Table, Out: io.Discard}}, c)
		said = errs.String()
	})
	return said
}

// The process may join again at once: a call that is made again must not end that one as well.
func TestExpire_EveryCall_NamesTheIncarnation(t *testing.T) {
	s := &asked{answer: func(call int) (*apiv1.ExpireMemberResponse, error) {
		switch call {
		case 1:
			return nil, apiv1.Status(apiv1.ReasonOutcomeUnknown, "x", nil, 0).Err()
		case 2:
			return &apiv1.ExpireMemberResponse{Incarnations: []uint64{5, 7}, WaitsFor: "the lease"}, nil
		}
		return &apiv1.ExpireMemberResponse{Incarnations: []uint64{5, 7}, Done: true}, nil
	}}
	said := asks(t, func(g *grpc.Server) { apiv1.RegisterMembersServer(g, s) }, func(ctx context.Context, a *app, c *lookupclient.Client) {
		if err := a.expire(ctx, c, "host-1", time.Minute); err != nil {
			t.Error(err)
		}
	})
	if len(s.expire) != 3 || said != "waiting for the lease\n" {
		t.Errorf("%d calls, and it said %q", len(s.expire), said)
	}
	for i, req := range s.expire {
		if !slices.Equal(req.Incarnations, []uint64{5, 7}) {
			t.Errorf("call %d is to end the incarnations %v", i+1, req.Incarnations)
		}
	}
}

// rejoining is a server whose member loses its lease while it drains, and joins again.
type rejoining struct {
	apiv1.UnimplementedMembersServer
	looks int
}

func (s *rejoining) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	if s.looks++; s.looks < 3 {
		return &apiv1.ListMembersResponse{Members: []*apiv1.Member{{Name: "host-1", Incarnation: 5, State: apiv1.Member_DRAINING, Settled: 9}}}, nil
	}
	return &apiv1.ListMembersResponse{Members: []*apiv1.Member{{Name: "host-1", Incarnation: 7, State: apiv1.Member_LIVE}}}, nil
}

// Whoever waits for a drain is about to stop the machine: that it owns nothing is no answer for a member that is given placements again.
func TestDrain_MemberJoinsAgain_IsNoSuccess(t *testing.T) {
	said := asks(t, func(g *grpc.Server) { apiv1.RegisterMembersServer(g, &rejoining{}) }, func(ctx context.Context, a *app, c *lookupclient.Client) {
		if err := a.awaitDrained(ctx, c, &apiv1.DrainMemberResponse{Member: &apiv1.Member{Name: "host-1"}}, time.Minute); a.report(ctx, err) != exitLost {
			t.Errorf("it ends with %v", err)
		}
	})
	if !strings.Contains(said, "drains no longer") || strings.Contains(said, "owns nothing") {
		t.Errorf("it said %q", said)
	}
}
