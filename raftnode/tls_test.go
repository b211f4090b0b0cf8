package raftnode_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A cluster keeps running after its original certificates expire, if they were replaced in time.
func TestTLS_CertificateRotation(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const valid = time.Minute
	var issue func(name string, hosts ...string) mtls.Files
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if issue == nil {
			issue = nodetest.NewIssuer(t, valid)
		}
		c.TLS, c.Insecure = issue(c.Name, c.Name), false
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420", "s2:7420", "s3:7420"}, TLS: issue("shop"), Dial: c.Network.Host("m1").Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*valid)
		defer cancel()
		member, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m1", Address: "m1:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{
			"file": {Run: func(a *lookupclient.Activation) { <-a.Context().Done() }},
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer member.Close()
		before := nodetest.PlaceAll(t, client, nodetest.Files(0, 5))
		time.Sleep(valid / 2)
		for _, name := range []string{"s1", "s2", "s3"} {
			issue(name, name)
		}
		issue("shop")
		time.Sleep(valid * 3 / 4)
		for _, host := range []string{"s1", "s2", "s3"} {
			c.Network.Break(host)
		}
		for i, r := range nodetest.PlaceAll(t, client, nodetest.Files(0, 10)) {
			if i < len(before) && r.Placement.Epoch != before[i].Placement.Epoch {
				t.Errorf("%v was placed again: got %+v, want %+v", r.Placement.Identity, r, before[i])
			}
		}
		for _, server := range []string{"s1:7420", "s2:7420", "s3:7420"} {
			one, err := lookupclient.Open(lookupclient.Config{Servers: []string{server}, ServersOnly: true, TLS: issue("shop"), Dial: c.Network.Host("m2").Dial})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := one.Lookup(ctx, nodetest.File("9")); err != nil {
				t.Errorf("%s: %v", server, err)
			}
			_ = one.Close()
		}
	})
}

// A client with no certificate, or with one from an untrusted CA, can reach only the health probes.
// A client certificate is not accepted on the Raft port.
func TestTLS_RejectsWrongCertificates(t *testing.T) {
	nodetest.WithTLS(t, func(t *testing.T, c *raftnodetest.Cluster, issue func(name string, hosts ...string) mtls.Files) {
		c.Leader(nil)
		dial := c.Network.Host("m1").Dial
		for name, files := range map[string]mtls.Files{"none": {}, "from another CA": nodetest.NewIssuer(t, time.Hour)("shop"), "": issue("shop")} {
			client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420"}, TLS: files, GiveUpAfter: time.Second, Dial: dial})
			if err != nil {
				t.Fatal(err)
			}
			_, err = client.Lookup(context.Background(), nodetest.File("1"))
			if want := lookupclient.ErrUnavailable; name != "" && !errors.Is(err, want) || name == "" && !errors.Is(err, lookupclient.ErrNotPlaced) {
				t.Errorf("certificate %q: got %v, want ErrNotPlaced with the valid one, and otherwise ErrUnavailable", name, err)
			}
			_ = client.Close()
		}
		authorities, err := os.ReadFile(issue("shop").CA)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(authorities)
		own, err := tls.LoadX509KeyPair(issue("shop").Cert, issue("shop").Key)
		if err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			path  string
			shown []tls.Certificate
			want  int
		}{
			{"/livez", nil, 200}, {"/readyz?verbose", nil, 200}, {"/metrics", nil, 401}, {"/v1/cluster", nil, 401}, {"/", nil, 401},
			{"/metrics", []tls.Certificate{own}, 200}, {"/v1/cluster", []tls.Certificate{own}, 200},
		} {
			web := &http.Client{Transport: &http.Transport{
				DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
				TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: tt.shown}, DisableKeepAlives: true,
			}}
			r, err := web.Get("https://s1:7422" + tt.path)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			_ = r.Body.Close()
			if strings.HasPrefix(tt.path, "/readyz") && !strings.Contains(string(body), "[+]certificate ok: expires at 2000-01-01T01:0") {
				t.Errorf("readyz: got %s, want the certificate's expiry", body)
			}
			if tt.path == "/metrics" && tt.want == 200 && !strings.Contains(string(body), "\nberth_tls_certificate_end_timestamp_seconds 9.4668") {
				t.Error("the metrics lack the certificate's expiry")
			}
			if r.StatusCode != tt.want || tt.want == 401 && !strings.Contains(string(body), "certificate") {
				t.Errorf("%s with %d certificates: got %d %s, want %d", tt.path, len(tt.shown), r.StatusCode, body, tt.want)
			}
		}
	})
}

// A server whose certificate clients would reject is not ready, and says why.
func TestTLS_NotReadyWithWrongHost(t *testing.T) {
	nodetest.WithTLS(t, func(t *testing.T, c *raftnodetest.Cluster, issue func(name string, hosts ...string) mtls.Files) {
		c.Leader(nil)
		web := &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				return c.Network.Host("m1").Dial(ctx, address)
			},
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
		}}
		for _, tt := range []struct {
			hosts []string
			want  string
		}{
			{[]string{"s2"}, "[-]certificate failed: x509: certificate is valid for s2, not s1"}, {nil, "[-]certificate failed: " + mtls.ErrNotAServer.Error()},
			{[]string{"s1"}, "[+]certificate ok: "},
		} {
			issue("s1", tt.hosts...)
			r, err := web.Get("https://s1:7422/readyz?verbose")
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			_ = r.Body.Close()
			if !strings.Contains(string(body), tt.want) {
				t.Errorf("with a certificate for %v: got %s, want %q", tt.hosts, body, tt.want)
			}
		}
	})
}

func TestRolesRaftPort(t *testing.T) {
	nodetest.WithRoles(t, 1, func(c *raftnode.Config) {
		c.Grants = []string{"server=*.berth", "client=*.shop", "reader=*.berth"}
	}, func(t *testing.T, c *nodetest.RoleCluster) {
		for _, tt := range []struct {
			host  string
			role  role.Role
			kinds []string
			want  bool
		}{
			{"x", role.Server, nil, true}, {"x", role.Admin, nil, false}, {"x", role.None, nil, false}, {"x", role.Server, []string{"cart"}, false},
			{"s2.berth", role.None, nil, true}, {"s2.berth", role.Member, nil, false}, {"web.shop", role.None, nil, false},
		} {
			conn, err := c.Dialer(c.Issue("peer", mtls.Profile{Hosts: []string{tt.host}, Role: tt.role, Kinds: tt.kinds}))(t.Context(), "s1:7421")
			if err == nil {
				_, err = conn.Read(make([]byte, 1)) // an admitted peer times out on its handshake
				_ = conn.Close()
			}
			if mtls.Failed(err) == tt.want {
				t.Errorf("%+v: %v", tt, err)
			}
			synctest.Wait() // only a host's first refusal is logged, and the peer can learn of it earlier
		}
		if c.Logged(`Raft port.*has role admin, but the Raft port needs role server`) != 1 {
			t.Error("the refusal was not logged")
		}
	})
}

func TestRoles_OwnCertificate(t *testing.T) {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := raftnode.Config{
		Name: "s1", DataDir: t.TempDir(), RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0",
		TLS: nodetest.Must(ca.IssueProfile("s1", time.Hour, mtls.Profile{Hosts: []string{"127.0.0.1"}})),
	}
	node, openErr := raftnode.Open(c)
	if openErr == nil {
		_ = node.Close(t.Context())
	}
	for _, err := range []error{openErr, c.Check()} {
		if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), "--grant server=s1") {
			t.Errorf("got %v, want one message with the grant that the server lacks", err)
		}
	}
	c.Grants = []string{"server=s1"}
	if err := c.Check(); err != nil {
		t.Errorf("with a grant: %v", err)
	}
}
