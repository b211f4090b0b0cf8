//go:build linux

package agent

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// statusScript responds with one status after the other. nil stands for an outage.
type statusScript struct {
	apiv1.ClusterClient
	left []*apiv1.StatusResponse
}

func (s *statusScript) Status(context.Context, *apiv1.StatusRequest, ...grpc.CallOption) (*apiv1.StatusResponse, error) {
	next := s.left[0]
	if s.left = s.left[1:]; next == nil {
		return nil, lookupclient.ErrUnavailable
	}
	return next, nil
}

func TestCreate_AwaitsLevel(t *testing.T) {
	status := func(level, lastServer uint32) *apiv1.StatusResponse {
		return &apiv1.StatusResponse{FeatureLevel: level, Servers: []*apiv1.ServerInfo{{FeatureLevel: fsm.PinLevel}, {FeatureLevel: lastServer}}}
	}
	const old = fsm.PinLevel - 1
	for name, test := range map[string]struct {
		script  []*apiv1.StatusResponse
		refuses bool
	}{
		"new cluster":   {[]*apiv1.StatusResponse{nil, status(1, 0), status(fsm.PinLevel, fsm.PinLevel)}, false},
		"old server":    {[]*apiv1.StatusResponse{status(old, old)}, true},
		"not finalized": {[]*apiv1.StatusResponse{nil, status(old, fsm.PinLevel)}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := awaitCreateLevel(t.Context(), &statusScript{left: test.script}, func(string, ...any) {})
			if refuses := err != nil; refuses != test.refuses || (refuses && !strings.Contains(err.Error(), "berth upgrade finalize")) {
				t.Errorf("%s: got %v, want a refusal that names berth upgrade finalize: %t", name, err, test.refuses)
			}
		})
	}
}
