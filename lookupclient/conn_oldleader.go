package lookupclient

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// rebalanceByLevel is fsm.BalanceLevel, which the client must not import.
const rebalanceByLevel = 6

// checkLeaderVersion returns UNSUPPORTED_VERSION if the leader would ignore the request's
// rebalance_by. Such a leader would apply the rest, and so start to move identities by their number.
// Newer followers check this too, but the request need not pass through one.
func (c *Conn) checkLeaderVersion(ctx context.Context, deadline time.Time, req *apiv1.SetKindRequest) error {
	by := strings.TrimSpace(req.GetRebalanceBy())
	if by == "" || strings.EqualFold(by, string(placement.RebalanceByIdentities)) {
		return nil
	}
	// Status waits for servers that are down, which must not make the request fail. Without a status,
	// the request is sent, and [apiv1.CheckIgnored] examines its response.
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	status, err := apiv1.NewClusterClient(c).Status(ctx, &apiv1.StatusRequest{})
	if err != nil || !leaderIsBelow(status, rebalanceByLevel) {
		return nil
	}
	message := fmt.Sprintf("leader %s is too old for rebalance_by; nothing was changed. First finish upgrading the servers", status.Leader)
	metadata := map[string]string{"featureLevel": strconv.Itoa(rebalanceByLevel)}
	return toError(apiv1.Status(apiv1.ReasonUnsupportedVersion, message, metadata, 0).Err(), false)
}

// leaderIsBelow reports whether the status shows that the leader's version lacks a feature level.
func leaderIsBelow(status *apiv1.StatusResponse, level uint32) bool {
	if status.FeatureLevel == 0 { // too old to report levels
		return true
	}
	return slices.ContainsFunc(status.Servers, func(s *apiv1.ServerInfo) bool {
		registered := s.FeatureLevel != 0
		return s.Name == status.Leader && registered && s.FeatureLevel < level
	})
}
