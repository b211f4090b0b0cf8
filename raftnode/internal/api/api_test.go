package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}

// The three outcomes of a proposal map to distinct errors.
func TestOutcomeError_UnknownIsUnknown_AndNothingElseIs(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want apiv1.Reason
		code codes.Code
	}{
		{&group.UnknownError{Term: 3, Err: context.DeadlineExceeded}, apiv1.ReasonOutcomeUnknown, codes.Unknown},
		{fmt.Errorf("x: %w", &group.UnknownError{Term: 3, Err: group.ErrNotLeader}), apiv1.ReasonOutcomeUnknown, codes.Unknown},
		{group.ErrNotLeader, apiv1.ReasonNoLeader, codes.Unavailable},
		{fmt.Errorf("x: %w", group.ErrNotLeader), apiv1.ReasonNoLeader, codes.Unavailable},
		{group.ErrQueueFull, apiv1.ReasonOverloaded, codes.ResourceExhausted},
		{group.ErrClosed, apiv1.ReasonNoLeader, codes.Unavailable},
		{context.DeadlineExceeded, apiv1.ReasonOverloaded, codes.ResourceExhausted},
		{context.Canceled, "", codes.Canceled},
		{errors.New("x"), apiv1.ReasonInternal, codes.Internal},
		{invalid("x"), apiv1.ReasonInvalidArgument, codes.InvalidArgument},
	} {
		err := outcomeError(tt.err)
		if reasonOf(err) != tt.want || status.Code(err) != tt.code {
			t.Errorf("%v: %v, want %s, %v", tt.err, err, tt.want, tt.code)
		}
		unchanged := strings.Contains(status.Convert(err).Message(), "nothing was changed")
		if tt.want != apiv1.ReasonOutcomeUnknown && tt.code != codes.Internal && tt.code != codes.InvalidArgument && !unchanged {
			t.Errorf("%v: %q does not say that nothing was changed", tt.err, err)
		}
	}
}

// A rejected retry has an unknown outcome, because an earlier attempt may have placed the identity.
func TestPlacing_RefusedWhenMadeAgain_OutcomeIsUnknown(t *testing.T) {
	for _, err := range []error{context.DeadlineExceeded, group.ErrQueueFull, group.ErrNotLeader} {
		first, again := placeOp{}, placeOp{command: fsm.Command{Again: true}}
		if r := reasonOf(first.handleResult(fsm.Result{}, err)); r == apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v at first: %s", err, r)
		}
		if r := reasonOf(again.handleResult(fsm.Result{}, err)); r != apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v when it is made again: %s, want %s", err, r, apiv1.ReasonOutcomeUnknown)
		}
	}
}

// Every verdict maps to a reason, and only bugs map to INTERNAL.
func TestVerdictError_EveryVerdict(t *testing.T) {
	want := map[placement.Verdict]apiv1.Reason{
		placement.Done: "", placement.Already: "", placement.Unsettled: apiv1.ReasonUnsettled, placement.NotPlaced: apiv1.ReasonNotPlaced,
		placement.EpochMismatch: apiv1.ReasonEpochMismatch, placement.NotOwner: apiv1.ReasonEpochMismatch, placement.MemberGone: apiv1.ReasonMemberExpired,
		placement.Forgotten: apiv1.ReasonOutcomeUnknown, placement.Late: apiv1.ReasonOverloaded, placement.RequestReused: apiv1.ReasonInvalidArgument, placement.LimitReached: apiv1.ReasonLimitReached,
		placement.WrongTerm: apiv1.ReasonNoLeader, placement.UnknownStrategy: apiv1.ReasonInvalidArgument,
		placement.Blocked: apiv1.ReasonIdentityBlocked, placement.Barred: apiv1.ReasonMemberBlocked, placement.LevelNotReached: apiv1.ReasonUnsupportedVersion,
	}
	id := placement.Identity{Kind: "file", Key: "a"}
	for v := placement.Verdict(0); v < 50; v++ {
		err := verdictError(id, &fsm.Result{Verdict: v, Entry: placement.Entry{Epoch: 7}, Owner: &placement.Member{ID: "m1"}})
		w, known := want[v]
		if !known {
			w = apiv1.ReasonInternal
		}
		if reasonOf(err) != w || (err == nil) != (w == "") {
			t.Errorf("%v: %v, want %q", v, err, w)
		}
		_, data, _ := apiv1.ReasonOf(err)
		if w == apiv1.ReasonEpochMismatch && (data["epoch"] != "7" || data["member"] != "m1" || data["key"] != "a") {
			t.Errorf("%v: metadata %v", v, data)
		}
		// A retry that came too late must not be retried forever.
		if v == placement.Forgotten && data["forgotten"] == "" {
			t.Errorf("%v: metadata %v", v, data)
		}
	}
}

func TestBudget_LeavesTimeForTheAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct{ given, want time.Duration }{
			{0, budgetDefault}, {10 * time.Second, 10*time.Second - budgetMargin}, {time.Hour, budgetMax - budgetMargin},
			{100 * time.Millisecond, 75 * time.Millisecond}, {4 * time.Millisecond, 3 * time.Millisecond}, {-time.Second, 0},
		} {
			ctx, cancel := t.Context(), func() {}
			if tt.given != 0 {
				ctx, cancel = context.WithTimeout(ctx, tt.given)
			}
			inner, end := withBudget(ctx, budgetMargin)
			at, ok := inner.Deadline()
			if got := max(0, time.Until(at)); !ok || got != tt.want {
				t.Errorf("of %v a call has %v, want %v", tt.given, got, tt.want)
			}
			end()
			cancel()
		}
	})
}

// Each item of a batch has its own request ID, which is the same in every attempt.
func TestItemRequest_DistinctAndStable(t *testing.T) {
	for _, base := range []snapshot.RequestID{{1}, {6: 0xff, 7: 0xff}, {0: 1, 7: 1}} {
		seen := map[snapshot.RequestID]int{base: -1}
		for i := range BatchMax {
			r := itemRequest(base, i)
			if other, ok := seen[r]; ok {
				t.Fatalf("item %d has the request of item %d", i, other)
			}
			seen[r] = i
			if r != itemRequest(base, i) {
				t.Errorf("item %d has two requests", i)
			}
		}
	}
	if r := itemRequest(snapshot.RequestID{}, 5); r != (snapshot.RequestID{}) {
		t.Errorf("no request: %v", r)
	}
}

// A forwarding server can create the response of every leader-only method.
func TestNewResponse_EveryMethod(t *testing.T) {
	for method := range leaderOnly {
		m, err := newResponse(method)
		if err != nil || !strings.HasSuffix(string(m.ProtoReflect().Descriptor().Name()), "Response") {
			t.Errorf("%s: %v, %v", method, m, err)
		}
	}
	for _, bad := range []string{"/x", "/berth.v1.Placements/Nothing"} {
		if _, err := newResponse(bad); err == nil {
			t.Errorf("%s has a response", bad)
		}
	}
}

// follower is a Backend that is not the leader.
type follower struct {
	Backend
	quorum bool
}

func (f *follower) Self() Self                      { return Self{Name: "s1"} }
func (f *follower) Cluster() string                 { return "c" }
func (f *follower) Group() *group.Group             { return nil }
func (f *follower) Driver() *leader.Driver          { return nil }
func (f *follower) Quorum(ctx context.Context) bool { return f.quorum }
func (f *follower) ReadView(ctx context.Context) (*snapshot.View, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A server without a cluster reports that before the caller's deadline.
func TestServer_NoCluster_SaysSoInTime(t *testing.T) {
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
		if _, err := s.boundedReadView(t.Context()); reasonOf(err) != apiv1.ReasonNoLeader {
			t.Errorf("view: %v", err)
		}
		if r := s.role(); r != apiv1.Role_FORMING {
			t.Errorf("role %v", r)
		}
	})
}

// A write gets a request ID before its first attempt and keeps it for retries. An unknown outcome
// stays unknown unless the state machine returns the request's result.
func TestLeaderCall_Attempts(t *testing.T) {
	unknown := fail(apiv1.ReasonOutcomeUnknown, nil, "x")
	noLeader := outcomeError(group.ErrNotLeader)
	for _, tt := range []struct {
		name     string
		req      proto.Message
		attempts []error // the last one repeats
		want     apiv1.Reason
		tries    int // zero means until the deadline
	}{
		{"unknown, then done", &apiv1.PlaceRequest{}, []error{unknown, nil}, "", 2},
		{"a removal with a name", &apiv1.RemoveRequest{Retry: &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8G"}}, []error{unknown, nil}, "", 2},
		{"a kind's settings", &apiv1.SetKindRequest{}, []error{unknown, noLeader, nil}, "", 3},
		{"no leader, then done", &apiv1.PlaceRequest{}, []error{noLeader, noLeader, nil}, "", 3},
		{"no leader for long", &apiv1.PlaceRequest{}, []error{noLeader}, apiv1.ReasonNoLeader, 0},
		{"unknown, then no leader for long", &apiv1.PlaceRequest{}, []error{unknown, noLeader}, apiv1.ReasonOutcomeUnknown, 0},
		{"no leader, then unknown, then no leader", &apiv1.PlaceRequest{}, []error{noLeader, unknown, noLeader}, apiv1.ReasonOutcomeUnknown, 0},
		{"overloaded", &apiv1.PlaceRequest{}, []error{outcomeError(group.ErrQueueFull)}, apiv1.ReasonOverloaded, 1},
		{"unknown, then overloaded", &apiv1.PlaceRequest{}, []error{unknown, outcomeError(group.ErrQueueFull)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then no time", &apiv1.PlaceRequest{}, []error{unknown, outcomeError(context.DeadlineExceeded)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then given up", &apiv1.PlaceRequest{}, []error{unknown, outcomeError(context.Canceled)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then a mistake", &apiv1.PlaceRequest{}, []error{unknown, outcomeError(errors.New("x"))}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then decided", &apiv1.PlaceRequest{}, []error{unknown, fail(apiv1.ReasonNoEligibleMember, nil, "x")}, apiv1.ReasonNoEligibleMember, 2},
		{"no leader, then overloaded", &apiv1.PlaceRequest{}, []error{noLeader, outcomeError(group.ErrQueueFull)}, apiv1.ReasonOverloaded, 2},
		{"forgotten", &apiv1.PlaceRequest{}, []error{fail(apiv1.ReasonOutcomeUnknown, map[string]string{"forgotten": "true"}, "x")}, apiv1.ReasonOutcomeUnknown, 1},
		{"a server's removal", &apiv1.RemoveServerRequest{}, []error{unknown}, apiv1.ReasonOutcomeUnknown, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &leaderCall{server: New(&follower{}, nil), req: tt.req, isWrite: true}
			c.assignRequestID()
			x, named := tt.req.(apiv1.Retried)
			id := ""
			if named {
				id = x.GetRetry().RequestId
			}
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			tries, wasUnknown := 0, false
			_, err := c.retry(ctx, func(context.Context) (any, error) {
				err := tt.attempts[min(tries, len(tt.attempts)-1)]
				tries++
				if named && (len(id) != 26 || x.GetRetry().RequestId != id || x.GetRetry().Again != wasUnknown) {
					t.Errorf("%s: attempt %d with %v", tt.name, tries, x.GetRetry())
				}
				wasUnknown = wasUnknown || reasonOf(err) == apiv1.ReasonOutcomeUnknown
				return "done", err
			})
			if reasonOf(err) != tt.want || (err == nil) != (tt.want == "") || tt.tries != 0 && tries != tt.tries || tt.tries == 0 && tries < 5 {
				t.Errorf("%s: %v after %d attempts, want %q after %d", tt.name, err, tries, tt.want, tt.tries)
			}
		})
	}
}

// A transport error means an unknown outcome for a write that was sent. For an unsent write or a
// read, it means that nothing was changed.
func TestLeaderCall_LeaderDoesNotAnswer(t *testing.T) {
	for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled} {
		way := status.Error(code, "x")
		change, question := &leaderCall{isWrite: true}, &leaderCall{}
		if r := reasonOf(change.forwardError("s2", true, way)); r != apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v of a change: %s", code, r)
		}
		if r := reasonOf(change.forwardError("s2", false, way)); r != apiv1.ReasonNoLeader {
			t.Errorf("%v of a change that was not sent: %s", code, r)
		}
		if r := reasonOf(question.forwardError("s2", true, way)); r != apiv1.ReasonNoLeader {
			t.Errorf("%v of a question: %s", code, r)
		}
	}
	for _, code := range []codes.Code{codes.Internal, codes.Unknown, codes.ResourceExhausted, codes.DataLoss} {
		if r := reasonOf((&leaderCall{isWrite: true}).forwardError("s2", true, status.Error(code, "x"))); r != apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v of a change: %s", code, r)
		}
	}
	typed := notPlaced(placement.Identity{Kind: "file", Key: "a"})
	if err := (&leaderCall{isWrite: true}).forwardError("s2", true, typed); err != typed {
		t.Errorf("an error of the leader became %v", err)
	}
}

func TestUnaryPeer_KnowsWhoForwarded(t *testing.T) {
	s := New(&follower{}, nil)
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(forwardedHeader, "s2"))
	got := ""
	_, err := s.UnaryPeer(ctx, nil, nil, func(ctx context.Context, _ any) (any, error) {
		got = forwardedBy(ctx)
		return nil, errors.New("x")
	})
	if got != "s2" || reasonOf(err) != apiv1.ReasonInternal {
		t.Errorf("forwarded by %q, %v", got, err)
	}
	if got := forwardedBy(ctx); got != "" {
		t.Errorf("on the public port %q is believed", got)
	}
}

// Only the settled phase yields no error.
func TestSettled_EveryPhase(t *testing.T) {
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
