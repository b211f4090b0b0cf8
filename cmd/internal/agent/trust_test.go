package agent

import (
	"context"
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
	"google.golang.org/grpc"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
)

// The metrics follow the CRL file, even if the agent has no connection.
func TestTrustMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca, _, err := mtls.OpenAuthority(dir)
		if err != nil {
			t.Fatal(err)
		}
		files, issueErr := ca.IssueProfile("a1", time.Hour, mtls.Profile{Role: role.Member})
		config := Config{TLS: files, CRLFile: filepath.Join(dir, mtls.AuthorityCRL)}
		old, readErr := os.ReadFile(config.CRLFile)
		trust, err := config.OpenTrust(nil)
		if err := errors.Join(issueErr, readErr, err); err != nil {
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

func TestTrust_WeakerFlags(t *testing.T) {
	server := func(required string, grants ...string) map[string]string {
		return map[string]string{"require-roles": required, "grant": role.SummarizeGrants(grants)}
	}
	granting := Config{Grants: []string{"client=a", "member=b"}}
	for name, tt := range map[string]struct {
		agent  Config
		server map[string]string
		want   string
	}{
		"equal":               {granting, server("true", "member=b", "client=a"), ""},
		"no flags":            {Config{}, server("true"), ""},
		"optional roles":      {Config{RolesOptional: true}, server("true"), "--require-roles"},
		"more grants":         {granting, server("true", "client=a"), "--grant"},
		"lacks a demotion":    {Config{RolesOptional: true}, server("false", "reader=a"), "--grant"},
		"stricter, no grants": {Config{}, server("true", "admin=a"), ""},
		"lax server":          {granting, server("false"), ""},
	} {
		if got := strings.Join(tt.agent.weakerFlags(tt.server), " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

// scriptedServer responds with the next value of --require-roles. It fails if that is empty.
type scriptedServer struct {
	apiv1.ClusterClient
	required chan string
}

func (s scriptedServer) ServerStatus(context.Context, *apiv1.ServerStatusRequest, ...grpc.CallOption) (*apiv1.ServerStatusResponse, error) {
	if required := <-s.required; required != "" {
		return &apiv1.ServerStatusResponse{Settings: map[string]string{"require-roles": required, "grant": role.SummarizeGrants(nil)}}, nil
	}
	return nil, errors.New("unavailable")
}

func TestTrust_Comparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		a := &Agent{config: Config{RolesOptional: true}, report: newReporter(slog.New(slog.NewTextHandler(&log, nil)))}
		a.report.addTrustMetrics(nil)
		server := scriptedServer{required: make(chan string)}
		go a.compareTrust(t.Context(), server)
		for i, step := range []struct {
			required, metric string
			warnings         int
		}{{"", "0", 0}, {"true", "1", 1}, {"", "1", 1}, {"true", "1", 1}, {"false", "0", 1}, {"true", "1", 2}} {
			server.required <- step.required
			synctest.Wait()
			w := httptest.NewRecorder()
			promhttp.HandlerFor(a.Metrics(), promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			if want := "\nberth_agent_trust_weaker " + step.metric; !strings.Contains(w.Body.String(), want) {
				t.Errorf("step %d: the metrics lack %q", i, want)
			}
			if got := strings.Count(log.String(), "flags=--require-roles"); got != step.warnings {
				t.Errorf("step %d: got %d warnings, want %d", i, got, step.warnings)
			}
		}
	})
}
