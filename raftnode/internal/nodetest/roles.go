package nodetest

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// RoleCluster is a cluster with TLS, its CA and its log.
type RoleCluster struct {
	*raftnodetest.Cluster
	Log
	t         *testing.T
	Authority *mtls.Authority
	cleanups  []func()
}

// Cleanup registers f to run before the cluster is closed.
func (r *RoleCluster) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

// Issue returns a new certificate from the cluster's CA.
func (r *RoleCluster) Issue(name string, p mtls.Profile) mtls.Files {
	files, err := r.Authority.IssueProfile(name, time.Hour, p)
	if err != nil {
		r.t.Fatal(err)
	}
	return files
}

// Dialer returns a function that opens TLS connections with a certificate.
func (r *RoleCluster) Dialer(files mtls.Files, protocols ...string) func(context.Context, string) (net.Conn, error) {
	keys, err := mtls.Open(files)
	if err != nil {
		r.t.Fatal(err)
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		raw, err := r.Network.Host("client").Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return keys.Client(ctx, raw, address, protocols...)
	}
}

// Caller returns a caller of s with a certificate.
func (r *RoleCluster) Caller(s *raftnodetest.Server, files mtls.Files) *Caller {
	conn, err := grpc.NewClient("passthrough:///"+s.Host+":7420",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(r.Dialer(files, "h2")))
	if err != nil {
		r.t.Fatal(err)
	}
	dial := r.Dialer(files)
	web := &http.Client{Transport: &http.Transport{
		DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}
	r.cleanups = append(r.cleanups, web.CloseIdleConnections, func() { _ = conn.Close() })
	return &Caller{conn, r.t, web, s.Host, http.Header{}}
}

// Client returns a client of the servers s1 to s3 with a new certificate.
func (r *RoleCluster) Client(name string, p mtls.Profile) *lookupclient.Client {
	client, err := lookupclient.Open(lookupclient.Config{
		Servers: []string{"s1:7420", "s2:7420", "s3:7420"},
		TLS:     r.Issue(name, p),
		Dial:    r.Network.Host(name).Dial,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.Cleanup(func() { _ = client.Close() })
	return client
}

// Join joins a member that hosts the given kinds until the test ends.
func (r *RoleCluster) Join(client *lookupclient.Client, name string, kinds ...string) error {
	config := lookupclient.MemberConfig{
		Name:    placement.MemberID(name),
		Address: name + ":1",
		Now:     MemberNow,
		Kinds:   map[string]lookupclient.Kind{},
	}
	for _, kind := range kinds {
		config.Kinds[kind] = lookupclient.Kind{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	r.Cleanup(cancel)
	member, err := client.Join(ctx, config)
	if err == nil {
		r.Cleanup(func() { member.Close() })
	}
	return errors.Join(err, ctx.Err())
}

// WithRoles runs f with a cluster in virtual time that requires TLS and roles, once it has a leader.
func WithRoles(t *testing.T, servers int, change func(*raftnode.Config), f func(*testing.T, *RoleCluster)) {
	WithRolesForming(t, servers, change, func(t *testing.T, c *RoleCluster) {
		c.Leader(nil)
		f(t, c)
	})
}

// WithRolesForming is like [WithRoles], but does not wait for the cluster to form.
func WithRolesForming(t *testing.T, servers int, change func(*raftnode.Config), f func(*testing.T, *RoleCluster)) {
	r, dir := &RoleCluster{t: t}, t.TempDir()
	WithCluster(t, servers, func(c *raftnode.Config) {
		var err error
		if r.Authority, _, err = mtls.OpenAuthority(dir); err != nil {
			panic(err)
		}
		c.TLS = r.Issue(c.Name, mtls.Profile{Hosts: []string{c.Name}, Role: role.Server})
		c.Logger = hclog.New(&hclog.LoggerOptions{Name: c.Name, Output: r})
		if change != nil {
			change(c)
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		r.Cluster, r.t = c, t
		defer func() {
			for _, cleanup := range slices.Backward(r.cleanups) {
				cleanup()
			}
		}()
		f(t, r)
	})
}

// Caller calls one server with one certificate.
type Caller struct {
	*grpc.ClientConn
	t          *testing.T
	RawHTTP    *http.Client
	Host       string
	HTTPHeader http.Header
}

// HTTP returns a client of the server's HTTP port with the caller's certificate.
func (c *Caller) HTTP() *HTTPClient { return NewHTTPClient(c.t, c.RawHTTP, "https://"+c.Host+":7422") }

// Call sends one request to any method, and returns the error of the first response.
func (c *Caller) Call(ctx context.Context, method string, req proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_, _ = stream.SendMsg(req), stream.CloseSend() // RecvMsg returns the status
	for err = stream.RecvMsg(&emptypb.Empty{}); err == nil && method == apiv1.Snapshots_Save_FullMethodName; {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Fetch makes an HTTP request, and returns its status code and the reason of an error.
func (c *Caller) Fetch(verb, path, body string) (code int, reason string) {
	req, err := http.NewRequest(verb, "https://"+c.Host+":7422"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header = c.HTTPHeader
	resp, err := c.RawHTTP.Do(req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", verb, path, err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode, resp.Header.Get("Berth-Reason")
}

// CallPipelined sends one call on a pipeline, and returns its error.
func (c *Caller) CallPipelined(call *apiv1.Call) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	stream, err := apiv1.NewPipelineClient(c).Exchange(ctx)
	if err != nil {
		return err
	}
	call.Id, call.TimeoutMicros = 1, 5e6
	_ = stream.Send(&apiv1.CallBatch{Calls: []*apiv1.Call{call}}) // Recv returns the status
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, r := range batch.Results {
			if r.Declined {
				c.t.Fatalf("the server declined %v", call)
			}
			return status.Error(codes.Code(r.Code), r.Error.GetMessage())
		}
	}
}
