package admincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// oldServer has one member, and ignores the incarnation of a drain, like release 0.10.0.
type oldServer struct {
	apiv1.MembersClient
	incarnation uint64
	draining    bool
}

func (s *oldServer) DrainMember(_ context.Context, req *apiv1.DrainMemberRequest, _ ...grpc.CallOption) (*apiv1.DrainMemberResponse, error) {
	changed := s.draining == req.Off
	s.draining = !req.Off
	return &apiv1.DrainMemberResponse{Changed: changed, Member: &apiv1.Member{Name: req.Name, Incarnation: s.incarnation}}, nil
}

func TestDrainIncarnation_OldServerKeepsReplacement(t *testing.T) {
	for _, off := range []bool{false, true} {
		for _, draining := range []bool{false, true} {
			server := &oldServer{incarnation: 2, draining: draining}
			cmd := &drainCmd{App: &cli.App{Err: io.Discard}, off: off}
			resp, err := cmd.drainIncarnation(t.Context(), server, &apiv1.Member{Name: "m1", Incarnation: 1})
			if err != nil || resp.Member != nil || server.draining != draining {
				t.Errorf("off=%t: got %v, %v and draining=%t, want no member and draining=%t", off, resp, err, server.draining, draining)
			}
		}
	}
}

func TestChangeMembers(t *testing.T) {
	rejoined := &lookupclient.Error{Reason: apiv1.ReasonMemberExpired}
	denied := errors.New("denied")
	for _, c := range []struct {
		errs    []error // the result for each member
		want    string
		wantErr error
	}{
		{[]error{nil, nil, nil}, "012", nil},
		{[]error{nil, rejoined, nil}, "02", nil},
		{[]error{rejoined, rejoined}, "", rejoined},
		{[]error{nil, denied, nil}, "02", denied},
	} {
		synctest.Test(t, func(t *testing.T) {
			var targets []*apiv1.Member
			for i := range c.errs {
				targets = append(targets, &apiv1.Member{Name: fmt.Sprint(i), Incarnation: uint64(i)})
			}
			start := time.Now()
			state, err := changeMembers(t.Context(), time.Minute, targets, func(_ context.Context, m *apiv1.Member) (memberResponse, error) {
				time.Sleep(time.Second)
				return &apiv1.DrainMemberResponse{Member: m}, c.errs[m.Incarnation]
			})
			got := ""
			for _, m := range state.Members {
				got += m.Name
			}
			if took := time.Since(start); got != c.want || err != c.wantErr || took != time.Second {
				t.Errorf("%v: got %q, %v after %v, want %q, %v after the time of one call", c.errs, got, err, took, c.want, c.wantErr)
			}
		})
	}
}
