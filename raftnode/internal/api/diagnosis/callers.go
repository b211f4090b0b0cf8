package diagnosis

import (
	"context"
	"path"

	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

type callerKey struct{ caller, method string }

// ObserveCaller records that the caller of ctx has made n requests of a gRPC method.
func (m *Monitor) ObserveCaller(ctx context.Context, fullMethod string, n int) {
	m.callers.Add(callerKey{access.NameOf(ctx), fullMethod}, n)
}

func (m *Monitor) callerRates() (list []*peerv1.CallerRate) {
	for _, r := range m.callers.Top() {
		list = append(list, &peerv1.CallerRate{Caller: r.Item.caller, Method: path.Base(r.Item.method), PerSecond: r.PerSecond})
	}
	return list
}

// busiestCallers adds up the servers' rates.
func busiestCallers(reports map[string]*peerv1.Report) (list []*apiv1.CallerRate) {
	rates := map[callerKey]float64{}
	for _, report := range reports {
		for _, r := range report.Callers {
			rates[callerKey{r.Caller, r.Method}] += r.PerSecond
		}
	}
	for _, r := range busiest.Highest(rates) {
		list = append(list, &apiv1.CallerRate{Caller: r.Item.caller, Method: r.Item.method, PerSecond: r.PerSecond})
	}
	return list
}
