package raftnode

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// metrics holds a server's metrics in a private registry. Metrics use base units, and no label
// contains an identity.
type metrics struct {
	node     *Node
	registry *prometheus.Registry
	calls    *prometheus.HistogramVec
	writes   *prometheus.HistogramVec
	garbage  prometheus.Counter
	shed     prometheus.Counter
	lookups  [5]prometheus.Counter // by serving.Path
}

func newMetrics(n *Node) *metrics {
	m := &metrics{
		node: n, registry: prometheus.NewRegistry(),
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "berth_call_duration_seconds",
			Help:    "Duration of unary API calls, by method and error reason. The reason is OK on success.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 18),
		}, []string{"method", "reason"}),
		writes: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "berth_disk_write_duration_seconds", Help: "Duration of durable disk writes, by type of write.",
			Buckets: prometheus.ExponentialBuckets(0.00005, 2, 18),
		}, []string{"what"}),
		garbage: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "berth_raft_port_garbage_total", Help: "Connections to the Raft port that did not come from a berth server.",
		}),
		shed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "berth_requests_shed_total",
			Help: "Calls that this server answered with OVERLOADED. A batch counts once. " +
				"Streams, and HTTP bodies that were refused unread, do not count.",
		}),
	}
	lookups := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "berth_lookups_total", Help: "Lookups, by read path: lease, leader or stale. A batch counts once.",
	}, []string{"path"})
	misses := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "berth_lease_misses_total", Help: "Lookups that could not be served under a read lease, by reason: no_lease or not_settled.",
	}, []string{"reason"})
	m.lookups = [...]prometheus.Counter{
		serving.ByLease:    lookups.WithLabelValues("lease"),
		serving.ByLeader:   lookups.WithLabelValues("leader"),
		serving.ByStale:    lookups.WithLabelValues("stale"),
		serving.NoLease:    misses.WithLabelValues("no_lease"),
		serving.NotSettled: misses.WithLabelValues("not_settled"),
	}
	m.registry.MustRegister(m.calls, m.writes, m.garbage, m.shed, lookups, misses, placementCollector{n},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), (*stateCollector)(m))
	m.registry.MustRegister(rebalancerCollector{n}, levelCollector{n}, alarmCollector{n})
	return m
}

// Metrics returns the metrics that the server exports at /metrics. They can still be gathered after
// the server has stopped.
func (n *Node) Metrics() prometheus.Gatherer { return n.metrics.registry }

func (m *metrics) handler() http.Handler {
	options := promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 5 * time.Second}
	all, limited := promhttp.HandlerFor(m.registry, options), promhttp.HandlerFor(withoutKinds(m.registry), options)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(access.CallerOf(r.Context()).Kinds) > 0 {
			limited.ServeHTTP(w, r)
			return
		}
		all.ServeHTTP(w, r)
	})
}

// observeWrite records the duration of a durable write.
func (m *metrics) observeWrite(what string, took time.Duration) {
	m.writes.WithLabelValues(what).Observe(took.Seconds())
}

// observeUnary is a gRPC interceptor that records the caller and duration of each unary API call.
func (m *metrics) observeUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	items := 1
	if batch, ok := req.(interface{ GetIdentities() []*apiv1.Identity }); ok {
		items = max(1, len(batch.GetIdentities()))
	}
	m.node.monitor.ObserveCaller(ctx, info.FullMethod, items)
	begin := time.Now()
	resp, err := handler(ctx, req)
	m.observeDuration(info.FullMethod, err, time.Since(begin), 1)
	// An explanation is for an operator. The console requests one every few seconds, also in an
	// outage, and those failures must not cause a warning about the applications' requests.
	if lookup, ok := req.(*apiv1.LookupRequest); !ok || !lookup.Explain {
		m.observeResult(info.FullMethod, resp, err, 1)
	}
	return resp, err
}

// observeCalls records n pipelined calls.
func (m *metrics) observeCalls(method string, err error, took time.Duration, n int) {
	if n == 0 {
		return
	}
	m.observeDuration(method, err, took, n)
	m.observeResult(method, nil, err, n)
}

// observeResult counts n requests of applications. resp may be nil, except for a batch.
func (m *metrics) observeResult(method string, resp any, err error, n int) {
	var reason apiv1.Reason
	var metadata map[string]string
	if err != nil {
		reason, metadata, _ = apiv1.ReasonOf(err)
	}
	m.node.monitor.Observe(method, resp, reason, metadata, n)
}

// observeDuration records n calls with the same result and duration.
func (m *metrics) observeDuration(method string, err error, took time.Duration, n int) {
	reason := "OK"
	if err != nil {
		if r, _, _ := apiv1.ReasonOf(err); r != "" {
			reason = string(r)
		} else {
			reason = status.Code(err).String()
		}
		if reason == string(apiv1.ReasonOverloaded) {
			m.shed.Add(float64(n))
		}
	}
	histogram := m.calls.WithLabelValues(method, reason)
	for range n {
		histogram.Observe(took.Seconds())
	}
}

// stateCollector computes metrics from the server's state on each scrape.
type stateCollector metrics

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("berth_"+name, help, labels, nil)
}

var (
	descInfo = desc("build_info",
		"Always 1. The labels identify the server, its version and its cluster.", "server", "version", "cluster")
	descCertExpiry = desc("tls_certificate_end_timestamp_seconds",
		"Earliest expiry in the chain of the server's TLS certificate, including its CA, "+
			"in seconds since the Unix epoch. Absent without TLS.")
	descLeader     = desc("leads", "1 if this server is the leader, otherwise 0.")
	descTerm       = desc("raft_term", "The latest Raft term that this server knows.")
	descGeneration = desc("generation", "The cluster's recovery generation, which each restore increases.")
	descIndex      = desc("published_index", "Log index of the latest state that this server has published to readers.")
	descBarrier    = desc("barrier_index", "Log index up to which removals are visible on every server.")
	descLease      = desc("read_lease_remaining_seconds",
		"Time left on this server's read lease, or 0 if it has none. An idle server has none.")
	descHolders = desc("read_lease_holders", "Outstanding read leases (leader only).")
	descRemoval = desc("removal_waiting_seconds",
		"How long the oldest pending removal has waited to become visible on every server (leader only).")
	descPlacements = desc("placements", "Placements, by phase: settled or pending.", "phase")
	descKept       = desc("kept_identities", "Kept (always-on) identities, by whether they have a settled owner.", "settled")
	descMembers    = desc("members", "Members, by state.", "state")
	descUnhealthy  = desc("members_unhealthy",
		"Members that are skipped for at least one kind, because they failed to activate it or have no stream to the leader.")
	descCordoned = desc("members_cordoned", "Cordoned members, which keep their placements and get no new ones.")
	descSuspects = desc("suspects", "Identities whose last two or more owners died (leader only).")
	descSessions = desc("sessions", "Open sessions.")
	descLocks    = desc("locks", "Locks that have a holder or a waiter.")
	descClaims   = desc("lock_claims", "Claims on all locks, both held and waiting.")
	descServers  = desc("raft_servers", "Servers in the Raft configuration, by whether they vote.", "voter")
	descCommands = desc("commands_applied_total", "Commands applied by this server since it started.")
	descBatches  = desc("batches_proposed_total",
		"Log entries proposed by this server since it started, by kind: "+
			"commands, or pulse for a leadership check without commands.", "kind")
	descWaiting  = desc("proposals_waiting", "Commands queued on the leader to be proposed.")
	descWatchers = desc("watch_clients", "Open watch streams.")
	descSent     = desc("watch_events_sent_total", "Events sent on all watch streams since the server started.")
	descResets   = desc("watch_resets_total", "Times a watcher missed events and was sent a snapshot, since the server started.")
)

// Describe implements [prometheus.Collector].
func (m *stateCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descInfo, descCertExpiry, descLeader, descTerm, descGeneration, descIndex, descBarrier, descLease,
		descHolders, descRemoval, descPlacements, descKept, descMembers, descSessions, descLocks, descClaims,
		descUnhealthy, descCordoned, descSuspects,
		descServers, descCommands, descBatches, descWaiting, descWatchers, descSent, descResets,
	} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *stateCollector) Collect(ch chan<- prometheus.Metric) {
	n := m.node
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(descInfo, 1, n.config.Name, n.config.Version, n.Cluster())
	if n.keys != nil {
		gauge(descCertExpiry, float64(n.certificateStatus().NotAfter.Unix()))
	}
	g := n.group()
	if g == nil {
		return
	}
	w := n.api.Watching()
	gauge(descWatchers, float64(w.Watchers))
	ch <- prometheus.MustNewConstMetric(descSent, prometheus.CounterValue, float64(w.Sent))
	ch <- prometheus.MustNewConstMetric(descResets, prometheus.CounterValue, float64(w.Resets))
	leads := 0.0
	if n.IsLeader() {
		leads = 1
	}
	gauge(descLeader, leads)
	_, term := g.Leader()
	v := g.View()
	gauge(descTerm, float64(term))
	if v.Cluster.ID != "" {
		gauge(descGeneration, float64(v.Cluster.Generation))
	}
	gauge(descIndex, float64(v.Index))
	gauge(descBarrier, float64(v.Barrier))
	gauge(descLease, g.LeaseLeft().Seconds())
	var hold raftgroup.Hold
	if t := g.Tenure(); t != nil {
		hold = t.Hold(v)
	}
	gauge(descHolders, float64(hold.Holders))
	gauge(descRemoval, hold.Waited.Seconds())
	gauge(descSessions, float64(v.SessionCount()))
	gauge(descLocks, float64(v.LockCount()))
	gauge(descClaims, float64(v.ClaimCount()))
	settled, pending := v.Count()
	gauge(descPlacements, float64(settled), "settled")
	gauge(descPlacements, float64(pending), "pending")
	unsettled := v.KeptUnsettled()
	gauge(descKept, float64(v.KeptCount()-unsettled), "true")
	gauge(descKept, float64(unsettled), "false")
	states := map[placement.MemberState]float64{}
	unhealthy, cordoned, suspects := 0, 0, 0
	for member := range v.Members() {
		states[member.State]++
		unhealthy += min(1, len(member.Unhealthy))
		if member.Cordoned {
			cordoned++
		}
	}
	if d := n.driver(); d != nil {
		suspects = d.Suspects()
	}
	gauge(descUnhealthy, float64(unhealthy))
	gauge(descCordoned, float64(cordoned))
	gauge(descSuspects, float64(suspects))
	for s := placement.MemberLive; s.Known(); s++ { // including states with no members
		gauge(descMembers, states[s], s.String())
	}
	voters, others := 0.0, 0.0
	for _, s := range g.Servers() {
		if s.Voter {
			voters++
		} else {
			others++
		}
	}
	gauge(descServers, voters, "true")
	gauge(descServers, others, "false")
	c := g.Counters()
	ch <- prometheus.MustNewConstMetric(descCommands, prometheus.CounterValue, float64(c.Applied))
	ch <- prometheus.MustNewConstMetric(descBatches, prometheus.CounterValue, float64(c.Batches-c.EmptyBatches), "commands")
	ch <- prometheus.MustNewConstMetric(descBatches, prometheus.CounterValue, float64(c.EmptyBatches), "pulse")
	gauge(descWaiting, float64(c.Waiting))
}
