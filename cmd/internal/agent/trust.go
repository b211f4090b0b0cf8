package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/peertls"
)

const (
	// trustInterval is how often an agent compares its roles with a server's.
	trustInterval = time.Minute
	// revocationsInterval is how often an agent without a member fetches the servers' revocation lists.
	revocationsInterval = 5 * time.Second
)

// OpenTrust loads the files that secure the connections between agents. It returns nil without TLS.
func (c *Config) OpenTrust(log *slog.Logger) (*peertls.Trust, error) {
	trust, err := peertls.Open(peertls.Config{
		TLS: c.TLS, CRLFile: c.CRLFile, Grants: c.Grants, RequireRoles: c.RequireRoles, Logger: log,
	})
	if errors.Is(err, peertls.ErrNoRole) {
		return nil, fmt.Errorf("%w: issue it with berth certs --role member (client for a gateway), "+
			"or pass the servers' --grant", err)
	}
	return trust, err
}

// CheckCertificate fails if the cluster would reject the agent's certificate for its role, or for a kind that it hosts.
// A role that comes from a grant is left to the servers, whose grants may differ.
func (a *Agent) CheckCertificate() error {
	keys, err := mtls.OpenWithCRL(a.config.TLS, a.config.CRLFile)
	if keys == nil || err != nil {
		return err
	}
	needed := role.Member
	if a.config.isGateway() {
		needed = role.Client
	}
	stated, kinds := role.Of(keys.Leaf())
	if stated != role.None && stated < needed {
		return fmt.Errorf("%s has the role %s: issue it with berth certs --role %s", a.config.TLS.Cert, stated, needed)
	}
	if a.config.isGateway() {
		return nil // gateways share their routes, and a certificate may limit one of them to some kinds
	}
	for _, kind := range a.table.Kinds {
		if len(kinds) > 0 && !slices.Contains(kinds, kind) {
			all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(kinds, a.table.Kinds))))
			return fmt.Errorf("%s lacks the kind %s, which has a --route: issue it with berth certs --kinds %s",
				a.config.TLS.Cert, kind, strings.Join(all, ","))
		}
	}
	return nil
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descUsable = desc("berth_agent_tls_files_usable", "0 if the TLS files cannot be loaded or the CRL is outdated, otherwise 1.")
	descWeaker = desc("berth_agent_trust_weaker",
		"1 if the agent's roles may admit a certificate that the servers reject, otherwise 0.")
	descTrust = desc("berth_agent_trust_info",
		"1 for the CAs and revocations in force, summarized as by the servers. The labels are empty without TLS.", "ca", "crl")
)

// addTrustMetrics exports the status of the TLS files. It also logs their problem, which trust does
// only while it has connections.
func (r *reporter) addTrustMetrics(trust *peertls.Trust) {
	r.registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		s := trust.Status()
		usable := 1.0
		if s.Problem != nil {
			usable = 0
			r.warn("the TLS files have a problem", "error", s.Problem)
		}
		weaker := 0.0
		if r.weakerTrust.Load() {
			weaker = 1
		}
		ch <- prometheus.MustNewConstMetric(descWeaker, prometheus.GaugeValue, weaker)
		ch <- prometheus.MustNewConstMetric(descUsable, prometheus.GaugeValue, usable)
		ch <- prometheus.MustNewConstMetric(descTrust, prometheus.GaugeValue, 1, s.CAs, s.Revoked)
	}))
}

// fetchRevocations applies the servers' revocation lists while no member stream delivers them. A
// gateway never has one, but must refuse a revoked owner. An agent has none while its service is
// down, but still forwards the requests of its peers. It returns when ctx is done.
func (a *Agent) fetchRevocations(ctx context.Context, client *lookupclient.Client, trust *peertls.Trust) {
	for running := true; running; running = ctxtime.Wait(ctx, revocationsInterval) {
		if a.front.memberState().LeaseLeft <= 0 {
			_ = trust.FetchRevocations(ctx, client) // the client logs why it cannot reach the cluster
		}
	}
}

// compareTrust reports in the log and in a metric if the agent may accept a certificate that the
// servers reject. It returns when ctx is done.
func (a *Agent) compareTrust(ctx context.Context, cluster apiv1.ClusterClient) {
	for running := true; running; running = ctxtime.Wait(ctx, trustInterval) {
		server, err := cluster.ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		if err != nil {
			continue // the member or the gateway reports that
		}
		// An agent without grants accepts only the roles that certificates state, so it can only be stricter.
		grants := a.config.Grants
		isWeaker := len(grants) > 0 && server.Settings["grant"] != role.SummarizeGrants(grants)
		wasWeaker := a.report.weakerTrust.Swap(isWeaker)
		if isWeaker && !wasWeaker {
			a.report.log.Warn("this agent may accept certificates that the servers reject; give it their --grant",
				"server", server.Name)
		}
	}
}
