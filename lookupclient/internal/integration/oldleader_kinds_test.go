package integration_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A leader that predates RebalanceBy would switch on rebalancing by identities.
func TestSetKind_KeepsRebalanceByFromOldLeader(t *testing.T) {
	const old = fsm.BalanceLevel - 1
	levels := func(cluster, leader uint32) *apiv1.StatusResponse {
		servers := []*apiv1.ServerInfo{{Name: "s1", FeatureLevel: leader}, {Name: "s2", FeatureLevel: cluster}}
		return &apiv1.StatusResponse{Leader: "s1", FeatureLevel: cluster, Servers: servers}
	}
	for _, tt := range []struct {
		name     string
		status   *apiv1.StatusResponse // nil never arrives
		by       placement.RebalanceBy
		wantSent bool
	}{
		{"old leader", levels(old, old), "requests", false},
		{"unknown value", levels(old, old), "cpu", false},
		{"leader without levels", levels(0, 0), "requests", false},
		{"default", levels(old, old), " Identities", true},
		{"unset", levels(old, old), "", true},
		{"new leader", levels(old, fsm.BalanceLevel), "requests", true},
		{"unregistered leader", levels(1, 0), "requests", true},
		{"slow status", nil, "requests", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var sent atomic.Bool
			network := raftnodetest.NewNetwork()
			serveAll(t, network, "s1:7420", func(s grpc.ServerStream) error {
				switch method, _ := grpc.MethodFromServerStream(s); method {
				case apiv1.Cluster_Status_FullMethodName:
					if tt.status == nil {
						<-s.Context().Done()
						return s.Context().Err()
					}
					return s.SendMsg(tt.status)
				case apiv1.Kinds_SetKind_FullMethodName:
					sent.Store(true)
					return s.SendMsg(&apiv1.SetKindResponse{Kind: &apiv1.Kind{Rebalance: true, RebalanceBy: string(tt.by)}})
				}
				return status.Error(codes.Unimplemented, "unknown method")
			})
			c := openOn(t, network, lookupclient.Config{Servers: []string{"s1:7420"}})
			_, err := c.SetKind(t.Context(), "cart", lookupclient.KindUpdate{Rebalance: new(true), RebalanceBy: tt.by})
			if sent.Load() != tt.wantSent || (err == nil) != tt.wantSent {
				t.Errorf("%s: got sent %v and error %v, want sent %v", tt.name, sent.Load(), err, tt.wantSent)
			}
			if e, ok := errors.AsType[*lookupclient.Error](err); err != nil && (!ok || e.Reason != apiv1.ReasonUnsupportedVersion) {
				t.Errorf("%s: got %v, want UNSUPPORTED_VERSION", tt.name, err)
			}
		})
	}
}
