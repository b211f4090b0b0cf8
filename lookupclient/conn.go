package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/dnsname"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/protocodec"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
	"github.com/berth/berth/lookupclient/internal/pipeline"
)

// Conn is a connection to a cluster. It implements [grpc.ClientConnInterface]. Calls go to any
// available server, are retried while that is safe and the context allows, and fail with an
// [*Error]. Each write gets a request ID, so it is applied at most once however often it is
// retried.
type Conn struct {
	placeTimeout time.Duration // replaces config.Timeout for calls that may place an identity

	config  Config
	keys    *mtls.Keys // nil without TLS
	cc      *grpc.ClientConn
	dials   dialResults
	tracing *tracing

	endpoints   *balancer.EndpointSet
	conns       *balancer.ConnTracker
	stats       *balancer.ServerStats
	hedgeBudget hedgeBudget
	batchWindow *semaphore.Weighted // identities in BatchPlace calls
	pipelines   *pipeline.Pool
	prober      *balancer.Prober
	warnings    *warnings

	// reachPlaces is set if the latest identity that Reach resolved was new. The next is
	// then probably new too, so its call goes to the leader instead of a near server.
	reachPlaces atomic.Bool

	closed atomic.Bool
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc

	mu          sync.Mutex
	index       uint64    // the highest log index seen in a response
	indexSeenAt time.Time // when a response last carried an index
	cluster     string    // the cluster's ID; empty until it is known
}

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
	case strings.Contains(err.Error(), "remote error: tls: "):
		return "the server does not trust this certificate (see its log for the reason): " + err.Error()
	}
	return err.Error()
}

func newConn(c Config) (*Conn, error) {
	keys, err := mtls.Open(c.TLS)
	if err != nil {
		return nil, fmt.Errorf("config: %w", err)
	}
	conn := &Conn{
		config: c, keys: keys, cluster: c.Cluster, dials: dialResults{errs: map[string]error{}},
		conns: balancer.NewConnTracker(), stats: balancer.NewServerStats(), batchWindow: semaphore.NewWeighted(batchWindow),
		hedgeBudget: hedgeBudget{refunds: make(chan struct{})},
		warnings:    newWarnings(c.Logger), tracing: newTracing(c.TracerProvider),
	}
	r := conn.initEndpoints()
	opts := append(conn.dialOptions(conn.conns), grpc.WithResolvers(r), grpc.WithDefaultServiceConfig(balancer.ServiceConfig))
	if conn.cc, err = grpc.NewClient("berth:///servers", opts...); err != nil {
		return nil, err
	}
	conn.prober = balancer.NewProber(conn.cc, conn.stats, conn.conns)
	conn.pipelines = pipeline.NewPool(pipeline.Config{Open: conn.openPipeline, Observe: conn.observeResults})
	conn.ctx, conn.cancel = context.WithCancel(context.Background())
	return conn, nil
}

// dial connects to a server, and records the result.
func (c *Conn) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	name, target := dnsname.Split(address)
	if c.config.Dial != nil {
		conn, err = c.config.Dial(ctx, target)
	} else {
		var d net.Dialer
		conn, err = d.DialContext(ctx, "tcp", target)
	}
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

// streamWindow and connWindow are the HTTP/2 flow-control windows. They are fixed, because gRPC sizes
// a dynamic window with pings, which double the packets of a lone call.
const streamWindow, connWindow = 1 << 20, 4 << 20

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

// retainServers discards the state of all servers that are not in keep.
func (c *Conn) retainServers(keep []string) {
	c.dials.retain(keep)
	c.conns.Retain(keep)
	c.stats.Retain(keep)
}

// connectTo returns a connection to a single server. The caller must call CloseAll on the tracker,
// then close the connection.
func (c *Conn) connectTo(address string) (*grpc.ClientConn, *balancer.ConnTracker, error) {
	conns := balancer.NewConnTracker()
	name, _ := dnsname.Split(address)
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), append(c.dialOptions(conns), grpc.WithAuthority(name))...)
	return conn, conns, err
}

// classify converts err to an *Error. If no server was reachable, nothing was sent, and the message
// describes each address.
func (c *Conn) classify(ctx context.Context, err error, isWrite bool) *Error {
	unreachable := status.Code(err) == codes.Unavailable && c.cc.GetState() != connectivity.Ready && !balancer.MaybeSent(err)
	var e *Error
	if r, _, _ := apiv1.ReasonOf(err); err == errForeignCluster || r == "" && (unreachable || ctx.Err() != nil && c.cc.GetState() != connectivity.Ready && !balancer.MaybeSent(err)) {
		return &Error{Reason: apiv1.ReasonUnreachable, Message: "no server could be reached: " + c.dials.describe(c.endpoints.All()), err: err}
	}
	errors.As(toError(err, isWrite && balancer.MaybeSent(err)), &e)
	return e
}

func (c *Conn) knownIndex() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index
}

// observeIndex records the log index of a response.
func (c *Conn) observeIndex(reply any) {
	a, ok := reply.(readResponse)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index, c.indexSeenAt = max(c.index, a.GetRead().GetIndex()), time.Now()
}

// knownIndexMaxAge is how long an observed log index is recent enough to be sent with a write.
// Servers retain only the last 65,536 request results, so a write with an older index cannot be
// retried safely.
const knownIndexMaxAge = 250 * time.Millisecond

// freshIndexTimeout limits the call that fetches a fresh index. It leaves time to hedge to a second
// server.
const freshIndexTimeout = time.Second

// freshIndex returns a recent log index to send with a write. It fetches one if none was observed
// recently. If that fails, it returns the last known index.
func (c *Conn) freshIndex(ctx context.Context, now time.Time) uint64 {
	c.mu.Lock()
	index, old := c.index, now.Sub(c.indexSeenAt) > knownIndexMaxAge
	c.mu.Unlock()
	if !old {
		return index
	}
	timeout := freshIndexTimeout
	if _, ok := ctx.Deadline(); !ok {
		timeout = min(timeout, c.config.Timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply := &apiv1.BatchLookupResponse{}
	if _, err := c.attempt(ctx, firstAttempt{}, false, apiv1.Placements_BatchLookup_FullMethodName, &apiv1.BatchLookupRequest{Level: apiv1.Level_STALE}, reply, nil); err == nil {
		c.observeIndex(reply)
	}
	return c.knownIndex()
}

// NewStream opens a stream to any healthy server. Streams are not retried. A stream ends with
// [io.EOF] or an [*Error].
func (c *Conn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	c.prober.ProbeUnhealthy()
	r := &balancer.Route{Stats: c.stats}
	s, err := c.cc.NewStream(c.withClusterID(r.Context(ctx)), d, method, append(opts, grpc.WaitForReady(false))...)
	if err != nil {
		return nil, c.streamError(ctx, r.WrapError(err))
	}
	return &clientStream{ClientStream: s, conn: c, route: r, callerCtx: ctx}, nil
}

// streamError converts the error of a stream to this package's errors.
func (c *Conn) streamError(ctx context.Context, err error) error {
	if c.closed.Load() {
		return errClientClosed
	}
	return c.classify(ctx, err, false).withContextErr(ctx)
}

// clientStream wraps a gRPC stream so that it returns this package's errors.
type clientStream struct {
	grpc.ClientStream
	conn           *Conn
	route          *balancer.Route
	callerCtx      context.Context // not the stream's own context, which gRPC cancels on any error
	clusterChecked bool
}

// SendMsg implements [grpc.ClientStream].
func (s *clientStream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err == nil || err == io.EOF {
		return err
	}
	return s.conn.streamError(s.callerCtx, markInvalidRequest(m, err))
}

// markInvalidRequest marks err as unsent if no server can have accepted the request, because it
// contains invalid UTF-8 or is too large. gRPC reports both with codes that a failed response can
// have too.
func markInvalidRequest(request any, err error) error {
	m, ok := request.(proto.Message)
	if !ok {
		return err
	}
	switch status.Code(err) {
	case codes.Internal:
		if _, why := proto.Marshal(m); why != nil {
			return balancer.MarkUnsent(status.Error(codes.InvalidArgument, why.Error()))
		}
	case codes.ResourceExhausted:
		if proto.Size(m) > apiv1.RequestBytesMax {
			return balancer.MarkUnsent(err)
		}
	}
	return err
}

// RecvMsg implements [grpc.ClientStream].
func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil && !s.clusterChecked {
		s.clusterChecked = true
		_, err = s.conn.checkStreamClusterID(s.ClientStream)
	}
	if err == nil {
		s.conn.endpoints.MaybeRefresh()
	}
	if err == nil || err == io.EOF {
		return err
	}
	err = s.conn.streamError(s.callerCtx, s.conn.skipForeignCluster(s.route.Server(), s.route.WrapError(err)))
	var e *Error
	if server := s.route.Server(); server != "" && errors.As(err, &e) && e.Reason == apiv1.ReasonNoLeader {
		s.conn.stats.MarkUnhealthy(server) // open the next stream on another server
	}
	return err
}

// Cluster returns the ID of the cluster: [Config.Cluster] if it is set, and otherwise the ID of the
// first cluster that responded. It is empty before any has responded.
func (c *Conn) Cluster() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

// withClusterID adds the expected cluster ID to the outgoing metadata, if it is known.
func (c *Conn) withClusterID(ctx context.Context) context.Context {
	if cluster := c.Cluster(); cluster != "" {
		return metadata.AppendToOutgoingContext(ctx, apiv1.ClusterHeader, cluster)
	}
	return ctx
}

// checkClusterID checks the cluster ID in a response header, and reports whether the response came
// from the client's own cluster. The first ID seen becomes the client's. Two calls that are sent
// before then may reach different clusters; the later response is an error.
func (c *Conn) checkClusterID(header metadata.MD) (own bool, err error) {
	values := header.Get(apiv1.ClusterHeader)
	if len(values) == 0 {
		return false, nil // the server has not joined a cluster yet
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cluster == "" {
		c.cluster = values[0]
	}
	if c.cluster == values[0] {
		return true, nil
	}
	return false, &Error{
		Reason: apiv1.ReasonClusterMismatch, Message: fmt.Sprintf("the response came from cluster %s, but this client belongs to cluster %s", values[0], c.cluster),
		Metadata: map[string]string{"cluster": values[0]},
	}
}

// skipForeignCluster handles a cluster mismatch at a discovered address, or at a configured address
// whose server was replaced. It stops using the address and reports the call as not executed. A
// mismatch at any other address is returned unchanged, because that is a configuration error that
// the caller can fix.
func (c *Conn) skipForeignCluster(server string, err error) error {
	if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonClusterMismatch || !c.endpoints.SkipForeign(server) {
		return err
	}
	c.dials.record(server, errOtherCluster)
	return errForeignCluster
}

var errOtherCluster = errors.New("the server belongs to another cluster")

// errForeignCluster is the retryable error that skipForeignCluster returns for a skipped address.
var errForeignCluster = status.Error(codes.Unavailable, errOtherCluster.Error())

// checkStreamClusterID is checkClusterID for a stream that has received its first message.
func (c *Conn) checkStreamClusterID(s grpc.ClientStream) (own bool, err error) {
	header, err := s.Header()
	if err != nil {
		return false, err
	}
	return c.checkClusterID(header)
}

// Close closes the connection. Writes in flight that may have been sent fail with [ErrUnknown]. All
// other calls in flight, and later calls, fail with [ErrClosed]. Close is idempotent and always
// returns nil.
func (c *Conn) Close() error {
	c.closed.Store(true)
	c.conns.CloseAll()
	c.cancel()
	c.pipelines.Close()
	c.prober.Close()
	c.endpoints.Close()
	_ = c.cc.Close() // fails only if it is already closed
	return nil
}
