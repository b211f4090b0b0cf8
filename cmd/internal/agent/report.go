package agent

import (
	"errors"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// reporter reports what happens to the log, the metrics and the clients.
type reporter struct {
	log      *slog.Logger
	httpLog  *log.Logger // for net/http, whose messages are mostly about clients that went away
	warnings *throttle.Limiter[string]

	registry                           *prometheus.Registry
	received, served, databaseFailures prometheus.Counter
	connections                        prometheus.Gauge
	errors, restarts, hookFailures     *prometheus.CounterVec

	requestSeconds, serviceSeconds prometheus.Observer
	waiting                        prometheus.Gauge
	cut                            prometheus.Counter
	created, released              *prometheus.CounterVec

	jobs *jobMetrics

	weakerTrust atomic.Bool // the result of compareTrust
}

func newReporter(logger *slog.Logger) *reporter {
	r := &reporter{
		log: logger, httpLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug), warnings: throttle.New[string](10 * time.Second),

		registry: prometheus.NewRegistry(),
		received: counters("berth_agent_requests_total", "Requests from clients and other agents.").WithLabelValues(),
		served:   counters("berth_agent_service_requests_total", "Requests that were passed to this agent's service.").WithLabelValues(),
		errors:   counters("berth_agent_errors_total", "Error responses of the agent itself, by HTTP status.", "status"),
		restarts: counters("berth_agent_restarts_total",
			"Restarts of the service, by reason: exited, unhealthy, lease_lost, hook_failed or start_failed.", "reason"),
		databaseFailures: counters("berth_agent_database_check_failures_total",
			"Failed checks of the database of berth-state, of which there is one a second.").WithLabelValues(),
		hookFailures: counters("berth_agent_hook_failures_total", "Hooks that failed or timed out.", "hook"),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "berth_agent_connections",
			Help: "Open connections of clients and other agents.",
		}),
	}
	reasons := []string{
		service.ReasonExited, service.ReasonUnhealthy, service.ReasonLeaseLost, service.ReasonHook, service.ReasonStart,
	}
	for _, reason := range reasons {
		r.restarts.WithLabelValues(reason) // so that a rate shows the first restart
	}
	r.registry.MustRegister(r.received, r.served, r.errors, r.restarts, r.hookFailures, r.databaseFailures, r.connections,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.addRequestMetrics()
	r.jobs = newJobMetrics(r.registry)
	return r
}

func counters(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

func (r *reporter) addRequestMetrics() {
	buckets := prometheus.ExponentialBuckets(0.001, 2, 16)
	requests := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "berth_agent_request_duration_seconds",
		Help:    "Time from a client's request to the response's headers, including the wait for an owner.",
		Buckets: buckets,
	}, nil)
	service := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "berth_agent_service_duration_seconds",
		Help:    "Time that this agent's service took to send a response's headers.",
		Buckets: buckets,
	}, nil)
	r.requestSeconds, r.serviceSeconds = requests.WithLabelValues(), service.WithLabelValues()
	r.waiting = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "berth_agent_waiting_requests",
		Help: "Requests of clients that wait for an owner, or for the response's headers.",
	})
	r.cut = counters("berth_agent_cut_responses_total", "Responses that ended early while their client was connected.").WithLabelValues()
	r.created = counters("berth_agent_created_keys_total", "Keys that the service generated, by result: placed or failed.", "result")
	r.created.WithLabelValues("failed") // so that a rate shows the first failure
	r.released = counters("berth_agent_released_keys_total",
		"Keys that were released after a response, by reason: rejected or service.", "reason")
	r.registry.MustRegister(requests, service, r.waiting, r.cut, r.created, r.released)
}

func (r *reporter) addGauge(name, help string, value func() float64) {
	r.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
}

// warn logs a message, unless it did so recently.
func (r *reporter) warn(message string, args ...any) {
	if suppressed, ok := r.warnings.AllowCount(message); ok {
		r.log.Warn(message, append(args, "suppressed", suppressed)...)
	}
}

// respond sends an error response of the agent.
func (r *reporter) respond(w http.ResponseWriter, status int, text string) {
	r.errors.WithLabelValues(strconv.Itoa(status)).Inc()
	http.Error(w, "berth agent: "+text, status)
}

// rejectBadBody responds and returns true if the request's body has caused err.
func (r *reporter) rejectBadBody(w http.ResponseWriter, req *http.Request, err error) bool {
	bad := errors.Is(err, httpproxy.ErrBadBody)
	if bad && clientIsGone(req) {
		w.WriteHeader(http.StatusBadRequest) // a canceled upload does not count as an error
	} else if bad {
		r.respond(w, http.StatusBadRequest, httpproxy.ErrBadBody.Error())
	}
	return bad
}

// routingError responds to a request that got no response from an owner. Only the log has the
// details, because they name members and their addresses.
func (r *reporter) routingError(w http.ResponseWriter, req *http.Request, err error) {
	if respondToEndedPoll(w, req) || r.rejectBadBody(w, req, err) {
		return
	}
	if clientIsGone(req) {
		w.WriteHeader(httproute.Status(err)) // it may have closed only its sending half
		return
	}
	if errors.Is(err, lookupclient.ErrNoSuchIdentity) {
		r.respond(w, http.StatusNotFound, "the service has no such key")
		return
	}
	r.warn("cannot route a request", "error", err)
	text := "the request was not handled"
	if errors.Is(err, httproute.ErrOutcomeUnknown) {
		text = "the owner did not respond, and may have handled the request"
	} else if errors.Is(err, errNoInstance) {
		text = errNoInstance.Error()
	} else if e, ok := errors.AsType[*lookupclient.Error](err); ok {
		text += ": " + string(e.Reason)
		if e.RetryAfter > 0 {
			w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(e.RetryAfter.Seconds()))))
		}
	}
	r.respond(w, httproute.Status(err), text)
}

// serviceError responds to a request that got no response from this agent's service.
func (r *reporter) serviceError(w http.ResponseWriter, req *http.Request, err error) {
	if respondToEndedPoll(w, req) || r.rejectBadBody(w, req, err) {
		return
	}
	if clientIsGone(req) {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	if errors.Is(err, errNotPlaced) {
		r.warn("cannot place a key that the service generated", "error", err)
		r.respond(w, http.StatusBadGateway, errNotPlaced.Error())
		return
	}
	if req.Context().Err() == nil {
		r.warn("the service did not respond to a request", "error", err)
	}
	status := http.StatusBadGateway
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		status = http.StatusGatewayTimeout
	}
	r.respond(w, status, "the service did not respond, and may have handled the request")
}

func (r *reporter) refused(listener net.Addr) {
	r.errors.WithLabelValues(strconv.Itoa(http.StatusServiceUnavailable)).Inc()
	r.warn("refusing connections beyond --max-connections", "listener", listener.String())
}

func (r *reporter) hookError(hook string, id placement.Identity, err error) {
	r.hookFailures.WithLabelValues(hook).Inc()
	r.warn("the "+hook+" hook failed", "identity", id.String(), "error", err)
}

func (r *reporter) restart(f service.Failure, delay time.Duration) {
	r.restarts.WithLabelValues(f.Reason).Inc()
	r.log.Error("the service has stopped, and will be restarted", "reason", f.Reason, "error", f.Error(), "delay", delay)
}
