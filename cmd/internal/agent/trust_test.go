package agent

import (
	"errors"
	"log/slog"
	"math/big"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/berth/berth/internal/mtls"
)

// The metrics follow the CRL file, even if the agent has no connection.
func TestTrustMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca, _, err := mtls.OpenAuthority(dir)
		if err != nil {
			t.Fatal(err)
		}
		files, issueErr := ca.IssueProfile("a1", time.Hour, mtls.Profile{})
		_, revokeErr := ca.Revoke()
		config := Config{TLS: files, CRLFile: filepath.Join(dir, mtls.AuthorityCRL)}
		old, readErr := os.ReadFile(config.CRLFile)
		trust, err := config.OpenTrust(nil)
		if err := errors.Join(issueErr, revokeErr, readErr, err); err != nil {
			t.Fatal(err)
		}
		r := newReporter(slog.New(slog.DiscardHandler))
		r.addTrustMetrics(trust)
		check := func(change string, err error, usable string) {
			w := httptest.NewRecorder()
			promhttp.HandlerFor(r.registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			for _, want := range []string{"\nberth_agent_tls_files_usable " + usable, `crl="1 revoked`} {
				if err != nil || !strings.Contains(w.Body.String(), want) {
					t.Fatalf("%s: got %s (%v), want %q", change, w.Body, err, want)
				}
			}
		}
		_, err = ca.Revoke(big.NewInt(7))
		check("new list", err, "1")
		check("empty file", os.Truncate(config.CRLFile, 0), "0")
		check("old copy", os.WriteFile(config.CRLFile, old, 0o600), "0")
	})
}
