//go:build system

package readiness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
)

// serveFlags has the timing wan, so that a starved machine causes no election.
var serveFlags = []string{"--advertise", advertisedHost, "--timing", "wan"}

// cluster is three healthy servers.
type cluster struct {
	*proctest.Lab
	network
	leader, follower, other *proctest.Server

	tls         *tls.Config // the operator's; nil without TLS
	clientFlags []string
}

func newCluster(t *testing.T, useTLS bool) *cluster {
	c := &cluster{Lab: proctest.New(t)}
	servers := c.NewServers(3, serveFlags...)
	if useTLS {
		c.enableTLS(servers)
	}
	for _, s := range servers {
		c.proxy(c.Lab, s)
		s.Start()
	}
	leader := c.awaitHealthy().Leader
	i := slices.IndexFunc(servers, func(s *proctest.Server) bool { return s.Name == leader })
	c.leader, c.follower, c.other = servers[i], servers[(i+1)%3], servers[(i+2)%3]
	return c
}

func tlsFlags(name string) []string {
	return []string{"--tls-cert=certs/" + name + ".crt", "--tls-key=certs/" + name + ".key", "--tls-ca=certs/ca.crt"}
}

func (c *cluster) enableTLS(servers []*proctest.Server) {
	for _, s := range servers {
		c.mustRun("certs", s.Name, "--host", "127.0.0.1", "--host", advertisedHost)
		s.Cmd.Args = append(s.Cmd.Args, tlsFlags(s.Name)...)
	}
	c.mustRun("certs", "alice", "--role", "admin")
	pair, err := tls.LoadX509KeyPair(c.Path("certs/alice.crt"), c.Path("certs/alice.key"))
	c.Must(err)
	c.tls = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM([]byte(c.Read("certs/ca.crt")))
	c.clientFlags = tlsFlags("alice")
}

func (c *cluster) mustRun(args ...string) string {
	c.T.Helper()
	out, status := c.Output(args...)
	if status != 0 {
		c.T.Fatalf("berth %q: got status %d, want 0:\n%s", args, status, out)
	}
	return out
}

// client returns a command line with the flags that lead to the cluster.
func (c *cluster) client(args ...string) []string {
	return slices.Concat(args, []string{"--server", strings.Join(c.Servers, ",")}, c.clientFlags)
}

func (c *cluster) awaitHealthy() *apiv1.StatusResponse {
	c.T.Helper()
	resp := &apiv1.StatusResponse{}
	c.Must(protojson.Unmarshal([]byte(c.mustRun(c.client("status", "--wait=45s", "--output=json")...)), resp))
	return resp
}

// readyz returns the lines of /readyz?verbose, or the error.
func (c *cluster) readyz(s *proctest.Server) string {
	scheme := "http://"
	if c.tls != nil {
		scheme = "https://"
	}
	client := http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true}}
	resp, err := client.Get(scheme + s.Admin + "/readyz?verbose")
	if err != nil {
		return err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return string(body)
}

// grpcHealth returns the status of the gRPC health service "ready".
func (c *cluster) grpcHealth(s *proctest.Server) healthpb.HealthCheckResponse_ServingStatus {
	security := insecure.NewCredentials()
	if c.tls != nil {
		security = credentials.NewTLS(c.tls)
	}
	conn, err := grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(security))
	c.Must(err)
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(c.T.Context(), proctest.Timeout)
	defer cancel()
	resp, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{Service: "ready"})
	c.Must(err)
	return resp.Status
}
