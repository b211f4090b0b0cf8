package lookupclient

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/berth/berth/internal/dnsname"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/protocodec"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// This file connects to servers, and records why that failed.

// dialResults records the result of the last dial to each address. It is used to explain why no
// server is reachable.
type dialResults struct {
	mu   sync.Mutex
	errs map[string]error
}

func (d *dialResults) record(address string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.errs[address] = err
}

// connected records a TLS connection on which nothing has been read yet. It keeps an earlier TLS
// error, because the server may reject the client's certificate again.
func (d *dialResults) connected(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !mtls.Failed(d.errs[address]) {
		d.errs[address] = nil
	}
}

// retain discards the results of all addresses that are not in keep.
func (d *dialResults) retain(keep []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.errs, func(address string, _ error) bool { return !slices.Contains(keep, address) })
}

// describe returns a summary of the last dial result for each server.
func (d *dialResults) describe(servers []string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var parts []string
	for _, s := range servers {
		switch err, tried := d.errs[s]; {
		case !tried:
			parts = append(parts, s+": not tried")
		case err == nil:
			parts = append(parts, s+": connected, but no gRPC response: the server is hung or requires TLS, or this is not its gRPC port")
		default:
			parts = append(parts, s+": "+describeDialError(err))
		}
	}
	return strings.Join(parts, "; ")
}

// describeDialError returns a short description that distinguishes DNS failures, closed ports,
// timeouts and rejected certificates.
func describeDialError(err error) string {
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return "host name not found"
	case strings.Contains(err.Error(), "connection refused"):
		return "connection refused: nothing is listening on this port"
	case errors.Is(err, context.DeadlineExceeded), strings.Contains(err.Error(), "i/o timeout"):
		return "connection timed out"
	case strings.Contains(err.Error(), "tls: no application protocol"):
		return "this is not the server's gRPC port, but probably its HTTP port"
	case strings.Contains(err.Error(), "remote error: tls: "):
		return "the server does not trust this certificate (see its log for the reason), or this is its Raft port: " + err.Error()
	}
	return err.Error()
}

// dial connects to a server, and records the result.
func (c *Conn) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	name, target := dnsname.Split(address)
	conn, err = c.endpoints.Dial(ctx, target, c.dialTCP)
	if err == nil {
		c.warnings.reloadFailed(c.keys.Reload())
		conn, err = c.keys.Client(ctx, conn, name, "h2")
	}
	if err == nil && c.keys != nil {
		c.dials.connected(address)
		return &tlsAlertConn{Conn: conn, dials: &c.dials, address: address}, nil
	}
	c.dials.record(address, err)
	return conn, err
}

func (c *Conn) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	if c.config.Dial != nil {
		return c.config.Dial(ctx, address)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

// tlsAlertConn is a TLS connection that records the result of its first read. If the server rejects
// the client's certificate, the alert arrives on that read, not during the handshake.
type tlsAlertConn struct {
	net.Conn
	dials    *dialResults
	address  string
	recorded bool // needs no lock: gRPC reads on one goroutine
}

// Read implements [net.Conn].
func (b *tlsAlertConn) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	if !b.recorded && (err == nil || mtls.Failed(err)) {
		b.recorded = true
		b.dials.record(b.address, err)
	}
	return n, err
}

// dialOptions returns the options for both the load-balanced connection and connections to a single
// server.
func (c *Conn) dialOptions(conns *balancer.ConnTracker) []grpc.DialOption {
	params := grpc.ConnectParams{MinConnectTimeout: 2 * time.Second,
		Backoff: grpcbackoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}}
	return append(c.tracing.dialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // dial does the TLS handshake
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := c.dial(ctx, address)
			if err == nil {
				conns.Add(address, conn)
			}
			return conn, err
		}),
		grpc.WithConnectParams(params),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 5 * time.Second, Timeout: 3 * time.Second}),
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(protocodec.Codec{}), grpc.MaxCallRecvMsgSize(apiv1.AnswerBytesMax)),
	)
}

// connectTo returns a connection to a single server. The caller must call CloseAll on the tracker,
// then close the connection.
func (c *Conn) connectTo(address string) (*grpc.ClientConn, *balancer.ConnTracker, error) {
	conns := balancer.NewConnTracker()
	name, _ := dnsname.Split(address)
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), append(c.dialOptions(conns), grpc.WithAuthority(name))...)
	return conn, conns, err
}
