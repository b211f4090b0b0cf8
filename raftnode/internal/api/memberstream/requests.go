package memberstream

import (
	"slices"

	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/leader/rebalance"
)

// countedKinds returns the member's kinds that are rebalanced by requests, sorted.
func (m *memberStream) countedKinds() (kinds []string) {
	v := m.Group.View()
	member := v.Incarnation(m.session.Incarnation)
	if member == nil {
		return nil
	}
	for _, kind := range member.Kinds {
		if v.KindSettings(kind).RebalancesRequests() {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// handleRequestCounts passes the reports of a keepalive to the rebalancer.
func (m *memberStream) handleRequestCounts(list []*apiv1.KindRequests) {
	if len(list) > 0 {
		m.Driver.Rebalancer.ReportRequests(m.session.Incarnation, requestReportsOf(list, m.countedKinds()))
	}
}

// requestReportsOf converts the first report of each of the sorted kinds, within the limits on keys.
func requestReportsOf(list []*apiv1.KindRequests, kinds []string) (reports []rebalance.RequestReport) {
	seen := make([]bool, len(kinds))
	for _, r := range list {
		i, wanted := slices.BinarySearch(kinds, r.GetKind())
		if !wanted || seen[i] {
			continue
		}
		seen[i] = true
		report := rebalance.RequestReport{
			Kind: kinds[i], Count: r.Count, Period: r.Period.AsDuration(), BusiestOf: r.BusiestOf, SecretKeys: r.SecretKeys,
		}
		for _, k := range busiest.LimitKeys(r.Busiest, len(kinds)) {
			report.Busiest = append(report.Busiest, rebalance.KeyCount{Key: k.GetKey(), Count: k.GetCount()})
		}
		reports = append(reports, report)
	}
	return reports
}
