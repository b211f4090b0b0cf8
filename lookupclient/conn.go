package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Conn is a connection to a cluster: a grpc.ClientConnInterface whose calls go to any server that is there, are tried
// again as long as that is safe and the context lasts, and fail with an *Error. A change is given a request id, so that
// it is carried out once however often it is asked for.
type Conn struct {
	config  Config
	keys    *mtls.Keys // nil without encryption
	cc      *grpc.ClientConn
	dials   dials
	tracing *tracing

	followed  *followed
	links     *links
	distances *distances
	hedges    hedges
	batching  batching
	probes    *probes
	warnings  *warnings

	closed atomic.Bool

	mu      sync.Mutex
	index   uint64    // the newest log index that an answer showed
	shown   time.Time // when the last answer showed one
	cluster string    // the cluster that this is a connection to; empty until it is known
}

// dials remembers what became of the last try to reach each address, for the error when none can be reached.
type dials struct {
	mu   sync.Mutex
	errs map[string]error
}

func (d *dials) note(address string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.errs[address] = err
}

// connected notes a secured connection on which nothing was said yet: it may end as the last one did, when that was not believed.
func (d *dials) connected(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !mtls.Failed(d.errs[address]) {
		d.errs[address] = nil
	}
}

// forget drops what is not of the given addresses.
func (d *dials) forget(but []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.errs, func(address string, _ error) bool { return !slices.Contains(but, address) })
}

// describe says of each address what happened there.
func (d *dials) describe(servers []string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var parts []string
	for _, s := range servers {
		switch err, tried := d.errs[s]; {
		case !tried:
			parts = append(parts, s+": not tried")
		case err == nil:
			parts = append(parts, s+": connected, but nobody answers gRPC there: the server hangs, or it is another of its ports, or the server wants certificates")
		default:
			parts = append(parts, s+": "+plainDialError(err))
		}
	}
	return strings.Join(parts, "; ")
}

// plainDialError tells a name that is not found from a port where nobody listens, and from a host that does not answer.
func plainDialError(err error) string {
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return "the host name is not found"
	case strings.Contains(err.Error(), "connection refused"):
		return "connection refused: nobody listens there"
	case errors.Is(err, context.DeadlineExceeded), strings.Contains(err.Error(), "i/o timeout"):
		return "no answer"
	case strings.Contains(err.Error(), "remote error: tls: "):
		return "the server does not believe this certificate, and its log says why: " + err.Error()
	}
	return err.Error()
}

func newConn(c Config) (*Conn, error) {
	keys, err := mtls.Open(c.TLS)
	if err != nil {
		return nil, fmt.Errorf("config: %w", err)
	}
	conn := &Conn{config: c, keys: keys, cluster: c.Cluster, dials: dials{errs: map[string]error{}}, followed: newFollowed(c),
		links: newLinks(), distances: newDistances(), probes: newProbes(), warnings: newWarnings(c.Logger), tracing: newTracing(c.TracerProvider)}
	conn.batching.conn = conn
	r := manual.NewBuilderWithScheme("berth")
	r.InitialState(conn.followed.resolved())
	conn.followed.ask = conn.askServers
	conn.followed.tell = func() {
		conn.forget(conn.followed.all())
		r.UpdateState(conn.followed.resolved())
	}
	cc, err := grpc.NewClient("berth:///servers", append(conn.dialOptions(conn.links), grpc.WithResolvers(r),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"`+balancerName+`":{}}]}`))...)
	if err != nil {
		return nil, err
	}
	conn.cc = cc
	return conn, nil
}

// dial connects to a server, and remembers what became of it.
func (c *Conn) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	if c.config.Dial != nil {
		conn, err = c.config.Dial(ctx, address)
	} else {
		var d net.Dialer
		conn, err = d.DialContext(ctx, "tcp", address)
	}
	if err == nil {
		conn, err = c.keys.Client(ctx, conn, address, "h2")
	}
	if err == nil && c.keys != nil {
		c.dials.connected(address)
		return &believed{Conn: conn, dials: &c.dials, address: address}, nil
	}
	c.dials.note(address, err)
	return conn, err
}

// believed is a secured connection. That the server does not believe this end comes as an answer to its first words.
type believed struct {
	net.Conn
	dials   *dials
	address string
	heard   bool // gRPC reads on one goroutine
}

// Read reads.
func (b *believed) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	if !b.heard && (err == nil || mtls.Failed(err)) {
		b.heard = true
		b.dials.note(b.address, err)
	}
	return n, err
}

// dialOptions are the same for the connection to all and for those to one server.
func (c *Conn) dialOptions(links *links) []grpc.DialOption {
	params := grpc.ConnectParams{MinConnectTimeout: 2 * time.Second,
		Backoff: grpcbackoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}}
	return append(c.tracing.dialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // dial secures the connection
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := c.dial(ctx, address)
			if err == nil {
				links.add(address, conn)
			}
			return conn, err
		}),
		grpc.WithConnectParams(params),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 5 * time.Second, Timeout: 3 * time.Second}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(apiv1.AnswerBytesMax)),
	)
}

// forget drops what is known of servers that are not of the given ones.
func (c *Conn) forget(but []string) {
	c.dials.forget(but)
	c.links.forget(but)
	c.distances.forget(but)
}

// one returns a connection to one server alone. The caller breaks its links, and closes it.
func (c *Conn) one(address string) (*grpc.ClientConn, *links, error) {
	links := newLinks()
	conn, err := grpc.NewClient("passthrough:///"+address, c.dialOptions(links)...)
	return conn, links, err
}

// classify gives an error its form. When no server could be reached, nothing was sent, and the error names each address.
func (c *Conn) classify(ctx context.Context, err error, changes bool) *Error {
	unreachable := status.Code(err) == codes.Unavailable && c.cc.GetState() != connectivity.Ready && !sent(err)
	var e *Error
	if r, _, _ := apiv1.ReasonOf(err); err == errStrange || r == "" && (unreachable || ctx.Err() != nil && c.cc.GetState() != connectivity.Ready && !sent(err)) {
		return &Error{Reason: apiv1.ReasonUnreachable, Message: "no server could be reached: " + c.dials.describe(c.followed.all()), err: err}
	}
	errors.As(errorOf(err, changes && sent(err)), &e)
	return e
}

func (c *Conn) knownIndex() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index
}

// saw notes the log index of an answer.
func (c *Conn) saw(reply any) {
	a, ok := reply.(answered)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index, c.shown = max(c.index, a.GetRead().GetIndex()), time.Now()
}

// knownFor is how long a log index is new enough for a change to name it: servers remember the last 65,536 answers, and what is older may not be tried again.
const knownFor = 250 * time.Millisecond

// freshTimeout bounds the question for one: a second server is asked when the first is silent.
const freshTimeout = time.Second

// freshIndex is a log index for a change to name. When none was shown lately it asks for one; without an answer it is the one that is known.
func (c *Conn) freshIndex(ctx context.Context) uint64 {
	c.mu.Lock()
	index, old := c.index, time.Since(c.shown) > knownFor
	c.mu.Unlock()
	if !old {
		return index
	}
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	reply := &apiv1.BatchLookupResponse{}
	if _, err := c.attempt(ctx, false, apiv1.Placements_BatchLookup_FullMethodName, &apiv1.BatchLookupRequest{Level: apiv1.Level_STALE}, reply, nil); err == nil {
		c.saw(reply)
	}
	return c.knownIndex()
}

// NewStream opens a stream at any server that is well; it is not tried again. What ends it, but for io.EOF, is an *Error.
func (c *Conn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	c.askLate()
	r := &route{known: c.distances}
	s, err := c.cc.NewStream(c.expecting(r.with(ctx)), d, method, append(opts, grpc.WaitForReady(false))...)
	if err != nil {
		return nil, c.streamError(ctx, r.failed(err))
	}
	return &stream{ClientStream: s, conn: c, route: r, call: ctx}, nil
}

// streamError gives the error of a stream its form.
func (c *Conn) streamError(ctx context.Context, err error) error {
	if c.closed.Load() {
		return errClientClosed
	}
	return c.classify(ctx, err, false).endedWith(ctx)
}

// stream is a stream whose errors are those of this package.
type stream struct {
	grpc.ClientStream
	conn       *Conn
	route      *route
	call       context.Context // its caller's: that of gRPC ends with each error
	introduced bool
}

// SendMsg sends a message.
func (s *stream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err == nil || err == io.EOF {
		return err
	}
	return s.conn.streamError(s.call, unfit(m, err))
}

// unfit marks the error of a call as unsent if no server can have accepted its request: a string in
// it is not UTF-8, or it is too large. gRPC reports both with codes that a failed response can
// have too.
func unfit(request any, err error) error {
	m, ok := request.(proto.Message)
	if !ok {
		return err
	}
	switch status.Code(err) {
	case codes.Internal:
		if _, why := proto.Marshal(m); why != nil {
			return unsentError{status.Error(codes.InvalidArgument, why.Error())}
		}
	case codes.ResourceExhausted:
		if proto.Size(m) > apiv1.RequestBytesMax {
			return unsentError{err}
		}
	}
	return err
}

// RecvMsg receives a message.
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil && !s.introduced {
		s.introduced = true
		_, err = s.conn.heardOn(s.ClientStream)
	}
	if err == nil {
		s.conn.followed.used()
	}
	if err == nil || err == io.EOF {
		return err
	}
	err = s.conn.streamError(s.call, s.conn.ours(s.route.server(), s.route.failed(err)))
	var e *Error
	if server := s.route.server(); server != "" && errors.As(err, &e) && e.Reason == apiv1.ReasonNoLeader {
		s.conn.distances.isLate(server) // the next stream begins elsewhere
	}
	return err
}

// Cluster is the id of the cluster that this is a connection to: Config.Cluster, or the one that answered first; empty
// before any has.
func (c *Conn) Cluster() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

// expecting says in a call which cluster it is for, when that is known.
func (c *Conn) expecting(ctx context.Context) context.Context {
	if cluster := c.Cluster(); cluster != "" {
		return metadata.AppendToOutgoingContext(ctx, apiv1.ClusterHeader, cluster)
	}
	return ctx
}

// heard takes in which cluster has answered; own says that it is the one that this connection is to. Two calls that were
// sent before any was known may reach two of them: the first that answers is the one, and the other's answer is an error.
func (c *Conn) heard(header metadata.MD) (own bool, err error) {
	values := header.Get(apiv1.ClusterHeader)
	if len(values) == 0 {
		return false, nil // a server without a cluster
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
		Reason: apiv1.ReasonClusterMismatch, Message: fmt.Sprintf("the answer is of cluster %s, and this client is of %s", values[0], c.cluster),
		Metadata: map[string]string{"cluster": values[0]},
	}
}

// ours gives the error of a call at a server its form, when that is of another cluster, and was learned, or is where one was replaced: it is
// asked no more, and the call was not made. Whoever is given a wrong address is to know; who has learned it, or was given a right one, cannot help it.
func (c *Conn) ours(server string, err error) error {
	if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonClusterMismatch || !c.followed.leave(server) {
		return err
	}
	c.dials.note(server, errAnother)
	return errStrange
}

var errAnother = errors.New("another cluster answers there")

// errStrange is what a call fails with that reached another cluster at an address that is passed over for it.
var errStrange = status.Error(codes.Unavailable, errAnother.Error())

// heardOn takes in which cluster answers on a stream, after its first message.
func (c *Conn) heardOn(s grpc.ClientStream) (own bool, err error) {
	header, err := s.Header()
	if err != nil {
		return false, err
	}
	return c.heard(header)
}

// Close closes the connection. Calls that are on their way end: those that may have been sent and change something with
// ErrUnknown, all others with ErrClosed, as do later ones. It may be closed again, and returns nil.
func (c *Conn) Close() error {
	c.closed.Store(true)
	c.links.breakAll()
	c.probes.close()
	c.followed.close()
	_ = c.cc.Close() // all that it can fail with is that it was closed before
	return nil
}
