package service_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
)

// Only the server has ca.crl, and no process has a setting for it.
func TestRevocations_ComeFromTheServers(t *testing.T) {
	issue := issuer(t)
	server := issue("s1", mtls.Profile{Role: role.Server, Hosts: []string{"127.0.0.1"}})
	lab := proctest.New(t)
	lab.TLS = server
	lab.StartServers(1, "--tls-cert", server.Cert, "--tls-key", server.Key, "--tls-ca", server.CA)
	ca, err := mtls.LoadAuthority(filepath.Dir(server.CA))
	lab.Must(err)
	revoke := func(files lookupclient.TLSFiles) {
		certificate, err := mtls.ReadCertificate(files.Cert)
		lab.Must(err)
		_, err = ca.Revoke(certificate.SerialNumber)
		lab.Must(err)
	}
	caText, err := os.ReadFile(server.CA)
	lab.Must(err)

	for name, hasOwnTrust := range map[string]bool{"default": false, "own": true} {
		t.Run(name+" Trust", func(t *testing.T) {
			files := issue("shop", mtls.Profile{Role: role.Member})
			files.CA = filepath.Join(t.TempDir(), "ca.crt")
			lab.Must(os.WriteFile(files.CA, caText, 0o600))
			early, late := issue("early", mtls.Profile{Role: role.Client}), issue("late", mtls.Profile{Role: role.Client})
			revoke(early)
			s := newShop("first")
			s.Client = lookupclient.Config{Servers: lab.Servers, TLS: files}
			if hasOwnTrust {
				s.Trust = trustOf(t, files)
			}
			ctx, cancel := context.WithCancel(t.Context())
			result := run(ctx, t, s)
			defer func() { cancel(); lab.Must(<-result) }()
			awaitReadiness(t, s, "200")

			refund := "https://" + s.PeerListen + "/carts/1/refund"
			if got := get(trustOf(t, early).Transport(), refund); strings.HasPrefix(got, "200") {
				t.Fatalf("revoked before the start: got %q, want a failure", got)
			}
			kept := trustOf(t, late).Transport() // keeps its connection open
			want(t, get(kept, refund), "200 first refunds")
			revoke(late)
			proctest.Await(t, "a revoked certificate is admitted", func() bool { return !strings.HasPrefix(get(kept, refund), "200") })
			want(t, get(trustOf(t, files).Transport(), refund), "200 first refunds")
		})
	}
}

func TestRevocations_UnusableVariableFailsRun(t *testing.T) {
	s := newShop("first")
	s.Client = lookupclient.Config{Servers: []string{"127.0.0.1:1"}, TLS: issuer(t)("shop", mtls.Profile{Role: role.Member})}
	t.Setenv("BERTH_TLS_CRL", filepath.Join(t.TempDir(), "missing"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // the settings are checked first
	if err := <-run(ctx, t, s); !errors.Is(err, lookupclient.ErrInvalid) || !strings.Contains(err.Error(), "BERTH_TLS_CRL") {
		t.Errorf("got %v, want ErrInvalid with BERTH_TLS_CRL", err)
	}
}
