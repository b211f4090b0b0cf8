package diagnosis

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

const (
	// The recent requests are those of the current minute and the four before it.
	windowMinutes = 5
	// minuteKeysMax is the number of counts in a minute above which further ones have no kind.
	// Callers choose the kinds.
	minuteKeysMax = 200
)

// counted maps the full names of the methods that applications depend on to their short ones. A
// batch counts as its items.
var counted = map[string]string{
	apiv1.Placements_Place_FullMethodName: "Place", apiv1.Placements_BatchPlace_FullMethodName: "Place",
	apiv1.Placements_Lookup_FullMethodName: "Lookup", apiv1.Placements_BatchLookup_FullMethodName: "Lookup",
	apiv1.Placements_Remove_FullMethodName:    "Remove",
	apiv1.Sessions_OpenSession_FullMethodName: "OpenSession", apiv1.Sessions_KeepSession_FullMethodName: "KeepSession",
	apiv1.Locks_AcquireLock_FullMethodName: "AcquireLock", apiv1.Locks_RenewLock_FullMethodName: "RenewLock",
	apiv1.Locks_ReleaseLock_FullMethodName: "ReleaseLock",
}

// isFailure reports whether an error means that the cluster could not do what the caller may expect.
// Other errors are answers, such as NOT_PLACED, or mistakes of the caller.
func isFailure(method string, r apiv1.Reason) bool {
	switch r {
	case apiv1.ReasonNoLeader, apiv1.ReasonNoQuorum, apiv1.ReasonOverloaded, apiv1.ReasonLimitReached, apiv1.ReasonOutcomeUnknown,
		apiv1.ReasonNoEligibleMember, apiv1.ReasonTooFewMembers, apiv1.ReasonTooStale, apiv1.ReasonCorrupt, apiv1.ReasonInternal:
		return true
	}
	return r == apiv1.ReasonUnsettled && method == "Place"
}

// requestKey describes the requests of one count. If they were served, only the method is set.
type requestKey struct{ method, reason, kind string }

// requestLog counts requests, for the metrics and by minute.
type requestLog struct {
	total  *prometheus.CounterVec
	served map[string]prometheus.Counter // of total, by method; immutable

	mu      sync.Mutex
	minutes [windowMinutes]struct {
		number int64 // since the Unix epoch
		counts map[requestKey]uint64
	}
}

func newRequestLog() *requestLog {
	l := &requestLog{served: map[string]prometheus.Counter{}, total: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "berth_requests_total",
		Help: "Requests of applications, by method and result: served, or the reason why the cluster failed. Each item of a batch counts.",
	}, []string{"method", "result"})}
	for _, method := range counted {
		l.served[method] = l.total.WithLabelValues(method, "served")
	}
	return l
}

func (l *requestLog) add(key requestKey, n int) {
	switch {
	case n == 0:
		return
	case key.reason == "":
		l.served[key.method].Add(float64(n))
	default:
		l.total.WithLabelValues(key.method, key.reason).Add(float64(n))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now().Unix() / 60
	minute := &l.minutes[now%windowMinutes]
	if minute.number != now || minute.counts == nil {
		minute.number, minute.counts = now, map[requestKey]uint64{}
	}
	if len(minute.counts) >= minuteKeysMax && minute.counts[key] == 0 {
		key.kind = ""
	}
	minute.counts[key] += uint64(n)
}

// recent returns the counts of the window, in no order.
func (l *requestLog) recent() (list []*peerv1.RequestCount) {
	sums := map[requestKey]uint64{}
	l.mu.Lock()
	now := time.Now().Unix() / 60
	for _, minute := range l.minutes {
		if age := now - minute.number; age >= 0 && age < windowMinutes {
			for key, n := range minute.counts {
				sums[key] += n
			}
		}
	}
	l.mu.Unlock()
	for key, n := range sums {
		list = append(list, &peerv1.RequestCount{Method: key.method, Reason: key.reason, Kind: key.kind, Count: n})
	}
	return list
}

// Observe records n calls of a gRPC method that had the same result. reason is empty on success, and
// metadata is that of the error. response may be nil, except for a batch that succeeded.
func (m *Monitor) Observe(fullMethod string, response any, reason apiv1.Reason, metadata map[string]string, n int) {
	method := counted[fullMethod]
	if method == "" {
		return
	}
	if batch, ok := response.(*apiv1.BatchPlaceResponse); ok && batch != nil {
		n = len(batch.Results) + len(batch.Settled.GetIds())
		for _, item := range batch.Results {
			if e := item.GetError(); e != nil {
				m.Observe(fullMethod, nil, apiv1.Reason(e.Reason), e.Metadata, 1)
				n--
			}
		}
	} else if batch, ok := response.(*apiv1.BatchLookupResponse); ok && batch != nil {
		n = len(batch.Results) // the errors of its items are answers
	}
	key := requestKey{method: method}
	if isFailure(method, reason) {
		key.reason, key.kind = string(reason), metadata["kind"]
	}
	m.requests.add(key, n)
}
