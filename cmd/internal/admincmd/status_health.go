package admincmd

import (
	"strings"

	"github.com/berth/berth/lookupclient/apiv1"
)

// The verdicts of berth status. Scripts read them from the field health, so they cannot change.
const (
	healthy           = "HEALTHY"
	degraded          = "DEGRADED"
	noLeader          = "NO_LEADER"
	leaderUnreachable = "LEADER_UNREACHABLE"
	noMajority        = "NO_MAJORITY"
	separateClusters  = "SEPARATE_CLUSTERS"
)

// leaderHealth returns the verdict on a status that a leader has sent.
func leaderHealth(s *apiv1.StatusResponse) string {
	switch {
	case !s.Healthy:
		return noMajority
	case len(s.Problems) > 0:
		return degraded
	}
	return healthy
}

// health returns the verdict if no leader has sent a status.
func (p serverPoll) health(hasMajority bool) string {
	_, hasLeader := p.leader()
	switch {
	case p.separateClusters() != "":
		return separateClusters
	case !hasMajority:
		return noMajority
	case hasLeader:
		return leaderUnreachable
	}
	return noLeader
}

// healthText returns the verdict as a table shows it.
func healthText(s *apiv1.StatusResponse) string { return strings.ReplaceAll(s.Health, "_", " ") }
