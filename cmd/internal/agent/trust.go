package agent

import (
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/lookupclient/peertls"
)

// OpenTrust loads the files that secure the connections between agents. It returns nil without TLS.
func (c *Config) OpenTrust(log *slog.Logger) (*peertls.Trust, error) {
	return peertls.Open(peertls.Config{TLS: c.TLS, CRLFile: c.CRLFile, Grants: c.Grants, RequireRoles: c.RequireRoles, Logger: log})
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descUsable = desc("berth_agent_tls_files_usable", "0 if the TLS files cannot be loaded or the CRL is outdated, otherwise 1.")
	descTrust  = desc("berth_agent_trust_info", "1 for the CAs and revocations in force, summarized as by the servers. The labels are empty without TLS.", "ca", "crl")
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
		ch <- prometheus.MustNewConstMetric(descUsable, prometheus.GaugeValue, usable)
		ch <- prometheus.MustNewConstMetric(descTrust, prometheus.GaugeValue, 1, s.CAs, s.Revoked)
	}))
}
