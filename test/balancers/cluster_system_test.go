//go:build system && linux

package balancers

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// issue issues a certificate with berth certs.
func issue(l *proctest.Lab, name string, flags ...string) lookupclient.TLSFiles {
	l.T.Helper()
	if p := l.Berth("certs", append([]string{"certs", name}, flags...)...).Start(); p.Status() != 0 {
		l.T.Fatalf("berth certs %s: %s", name, p.Log())
	}
	return lookupclient.TLSFiles{Cert: l.Path("certs/" + name + ".crt"), Key: l.Path("certs/" + name + ".key"), CA: l.Path("certs/ca.crt")}
}

// startCluster starts three servers with mutual TLS, and waits until they are ready. The lab's client
// reaches them directly.
func startCluster(l *proctest.Lab) []*proctest.Server {
	l.T.Helper()
	l.TLS = issue(l, "client", "--role", "admin")
	servers := l.NewServers(3)
	for _, s := range servers {
		files := issue(l, s.Name, "--host", "127.0.0.1", "--host", balancerName)
		s.Cmd.Args = append(s.Cmd.Args, "--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA)
		s.Start()
	}
	client, err := lookupclient.Open(lookupclient.Config{Servers: l.Servers, TLS: l.TLS, Timeout: proctest.Timeout})
	l.Must(err)
	l.T.Cleanup(func() { _ = client.Close() })
	l.Client = client
	awaitReady(l, servers)
	return servers
}

// awaitReady waits until /readyz succeeds on each server.
func awaitReady(l *proctest.Lab, servers []*proctest.Server) {
	l.T.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(l.Read("certs/ca.crt")))
	client := http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	for _, s := range servers {
		l.Await("/readyz of "+s.Name, func() error {
			response, err := client.Get("https://" + s.Admin + "/readyz")
			if err != nil {
				return err
			}
			_ = response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return errors.New(response.Status)
			}
			return nil
		})
	}
}
