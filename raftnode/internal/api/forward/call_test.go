package forward

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// A write gets a request ID before its first attempt and keeps it for retries. An unknown outcome
// stays unknown unless the state machine returns the request's result.
func TestCall_Retries(t *testing.T) {
	unknown := apimsg.Errorf(apiv1.ReasonOutcomeUnknown, nil, "x")
	noLeader := apimsg.OutcomeError(raftgroup.ErrNotLeader)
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
		{"overloaded", &apiv1.PlaceRequest{}, []error{apimsg.OutcomeError(raftgroup.ErrQueueFull)}, apiv1.ReasonOverloaded, 1},
		{"unknown, then overloaded", &apiv1.PlaceRequest{}, []error{unknown, apimsg.OutcomeError(raftgroup.ErrQueueFull)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then no time", &apiv1.PlaceRequest{}, []error{unknown, apimsg.OutcomeError(context.DeadlineExceeded)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then given up", &apiv1.PlaceRequest{}, []error{unknown, apimsg.OutcomeError(context.Canceled)}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then a mistake", &apiv1.PlaceRequest{}, []error{unknown, apimsg.OutcomeError(errors.New("x"))}, apiv1.ReasonOutcomeUnknown, 2},
		{"unknown, then decided", &apiv1.PlaceRequest{}, []error{unknown, apimsg.Errorf(apiv1.ReasonNoEligibleMember, nil, "x")}, apiv1.ReasonNoEligibleMember, 2},
		{"no leader, then overloaded", &apiv1.PlaceRequest{}, []error{noLeader, apimsg.OutcomeError(raftgroup.ErrQueueFull)}, apiv1.ReasonOverloaded, 2},
		{"forgotten", &apiv1.PlaceRequest{}, []error{apimsg.Errorf(apiv1.ReasonOutcomeUnknown, map[string]string{"forgotten": "true"}, "x")}, apiv1.ReasonOutcomeUnknown, 1},
		{"a server's removal", &apiv1.RemoveServerRequest{}, []error{unknown}, apiv1.ReasonOutcomeUnknown, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Call{Server: &serving.Base{Backend: groupless{}}, Request: tt.req, IsWrite: true}
			c.assignRequestID()
			x, named := tt.req.(apiv1.Retried)
			id := ""
			if named {
				id = x.GetRetry().RequestId
			}
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			tries, wasUnknown := 0, false
			_, err := c.Retry(ctx, func(context.Context) (any, error) {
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
func TestCall_TransportErrors(t *testing.T) {
	for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled} {
		way := status.Error(code, "x")
		change, question := &Call{IsWrite: true}, &Call{}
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
		if r := reasonOf((&Call{IsWrite: true}).forwardError("s2", true, status.Error(code, "x"))); r != apiv1.ReasonOutcomeUnknown {
			t.Errorf("%v of a change: %s", code, r)
		}
	}
	typed := apimsg.NotPlaced(placement.Identity{Kind: "file", Key: "a"})
	if err := (&Call{IsWrite: true}).forwardError("s2", true, typed); err != typed {
		t.Errorf("an error of the leader became %v", err)
	}
}

// A forwarding server can create the response of a method from its name.
func TestNewResponse(t *testing.T) {
	for _, method := range []string{apiv1.Placements_Place_FullMethodName, apiv1.Cluster_Status_FullMethodName} {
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

// groupless is a server whose Raft group has not started.
type groupless struct{ serving.Backend }

func (groupless) Self() serving.Self      { return serving.Self{Name: "s1"} }
func (groupless) Group() *raftgroup.Group { return nil }

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}
