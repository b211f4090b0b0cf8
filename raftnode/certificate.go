package raftnode

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/internal/mtls"
)

// openKeys loads the TLS files, if there are any.
func (sec *security) openKeys() (err error) {
	if sec.keys, err = mtls.OpenWithCRL(sec.config.TLS, sec.config.CRLFile); err == nil {
		sec.keys.AdmitServers(sec.admitServer)
		sec.keys.Configure(sec.roles, sec.config.Logger.Warn)
	}
	return err
}

// admitServer decides whether a verified certificate may connect to the Raft port.
func (sec *security) admitServer(c *x509.Certificate) error {
	if err := sec.guard.AdmitServer(c); err != nil {
		return fmt.Errorf("%w: %w; a server needs a certificate from berth certs --host, or --grant server=PATTERN",
			mtls.ErrNotAServer, err)
	}
	return mtls.CheckServer(c)
}

// ReloadTLS reads the TLS files again, even if they look unchanged. The server also reloads changed
// files by itself. After an error, the previous files stay in use. Without TLS it does nothing.
func (n *Node) ReloadTLS() error { return n.keys.ForceReload() }

// certificateStatus verifies the server's own certificate. The server must use TLS.
func (sec *security) certificateStatus() mtls.Status {
	return sec.keys.Status(sec.advertised.raftAddress, sec.advertised.grpcAddress)
}

// checkCertificate is the "certificate" line of /readyz. Files that cannot be loaded do not fail
// it: the previous certificate still works, and a bad renewal often reaches all servers together.
func (sec *security) checkCertificate() (ok bool, detail string) {
	s := sec.certificateStatus()
	detail = "expires at " + s.NotAfter.Format(time.RFC3339)
	if s.Invalid != nil {
		detail = oneLine(s.Invalid)
	}
	if s.Unloaded != nil {
		detail += "; the changed files cannot be loaded: " + oneLine(s.Unloaded)
	}
	if s.IncompleteCRL != nil {
		detail += "; " + oneLine(s.IncompleteCRL)
	}
	return s.Invalid == nil, detail
}

// tlsProblem returns what is wrong with the TLS files, or "". It is the status that was last
// reported, so it does not flicker during a renewal.
func (sec *security) tlsProblem() string {
	if problem := sec.certificateProblem.Load(); problem != nil {
		return *problem
	}
	return ""
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// certificateInterval is how often a server checks its TLS files.
const certificateInterval = time.Second

// certificateMonitor logs and counts changes in the status of the server's certificate.
type certificateMonitor struct {
	status   func() mtls.Status
	problem  *atomic.Pointer[string] // receives the problems of reported
	logger   hclog.Logger
	failures prometheus.Counter
	reported mtls.Status
}

// monitorCertificate reports the status of the certificate now, and then whenever it changes.
func (n *Node) monitorCertificate() {
	if n.keys == nil {
		return
	}
	m := &certificateMonitor{
		problem: &n.certificateProblem, status: n.certificateStatus, logger: n.config.Logger,
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "berth_tls_reload_failures_total",
			Help: "Changes of the TLS files that could not be loaded, or whose certificate failed verification. Absent without TLS.",
		}),
	}
	n.metrics.registry.MustRegister(m.failures)
	m.reported = m.status()
	m.reportProblems(m.reported)
	n.tasks.Go(func() { m.run(n.ctx) })
}

// run reports a status once it has seen it twice in a row. The files are replaced one at a time,
// so they briefly disagree during every renewal.
func (m *certificateMonitor) run(ctx context.Context) {
	previous := m.reported
	for {
		select {
		case <-time.After(certificateInterval):
		case <-ctx.Done():
			return
		}
		s := m.status()
		if sameStatus(s, previous) && !sameStatus(s, m.reported) {
			m.report(s)
		}
		previous = s
	}
}

func sameStatus(a, b mtls.Status) bool {
	return a.Version == b.Version && (a.Invalid == nil) == (b.Invalid == nil) && (a.Unloaded == nil) == (b.Unloaded == nil) &&
		(a.IncompleteCRL == nil) == (b.IncompleteCRL == nil)
}

func (m *certificateMonitor) report(s mtls.Status) {
	switch {
	case s.Invalid == nil && s.Unloaded == nil:
		m.logger.Info("loaded a valid TLS certificate", "expires", s.NotAfter.Format(time.RFC3339))
	case s.Version != m.reported.Version: // otherwise the certificate expired, with no reload
		m.failures.Inc()
	}
	m.reportProblems(s)
	m.reported = s
}

func (m *certificateMonitor) reportProblems(s mtls.Status) {
	problem := ""
	if err := errors.Join(s.Unloaded, s.Invalid, s.IncompleteCRL); err != nil {
		problem = strings.ToValidUTF8(oneLine(err), "?") // a path can be any bytes
	}
	m.problem.Store(&problem)
	if s.IncompleteCRL != nil {
		m.logger.Warn("the CRL may lack revocations; its lists from known CAs stay in force", "error", oneLine(s.IncompleteCRL))
	}
	if s.Unloaded != nil {
		m.logger.Error("cannot load the changed TLS files; the previous ones stay in use, but a restart would fail", "error", s.Unloaded)
	}
	if s.Invalid != nil {
		m.logger.Error("other servers or clients will reject this server's TLS certificate", "error", oneLine(s.Invalid))
	}
	if s.Skipped != nil {
		m.logger.Warn("ignoring part of the CA file", "error", s.Skipped)
	}
}
