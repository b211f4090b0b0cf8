package lookupclient

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// requestReports returns the counts for the next keepalive, of the kinds that the leader rebalances
// by requests.
func (l *memberLoop) requestReports(now time.Duration) []*apiv1.KindRequests {
	reports := l.requestCounts.Report(now, l.ttl)
	for _, r := range reports {
		r.SecretKeys = l.m.config.Kinds[r.Kind].SecretKeys
	}
	return reports
}
