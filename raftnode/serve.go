package raftnode

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/test/bufconn"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
	"github.com/berth/berth/raftnode/internal/httpapi"
	"github.com/berth/berth/raftnode/internal/peers/peer"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

// Limits of the public ports.
const (
	// streamWindow and connWindow are the HTTP/2 flow-control windows. They are fixed, because gRPC
	// sizes a dynamic window with pings, which double the packets of a lone call.
	streamWindow, connWindow = 1 << 20, 4 << 20
	headerBytesMax           = 64 << 10
	// streamsMax limits the concurrent calls on one connection. Further calls wait in the client.
	// It is high because all HTTP requests share one connection, and calls that wait for a lock
	// must not block the call that releases it.
	streamsMax     = 100_000
	handshakeWait  = 5 * time.Second
	httpHeaderWait = 5 * time.Second
	httpIdle       = 2 * time.Minute
	// innerWindow is how much of a stream the gateway buffers for an HTTP client that does not
	// read. It is gRPC's minimum; by default gRPC would grow it to 16 MiB per stream.
	// innerConnWindow is shared by all streams.
	innerWindow     = 64 << 10
	innerConnWindow = 1 << 20
)

// servers holds the gRPC and HTTP servers for clients and peers.
type servers struct {
	public *grpc.Server // serves clients
	// forGateway serves the same API on inner. It is separate from public so that each port can
	// drain without waiting for the other.
	forGateway *grpc.Server
	peer       *grpc.Server      // serves the other servers, on the Raft port
	http       *http.Server      // serves the JSON API, metrics, probes and the console
	inner      *bufconn.Listener // in memory
	gateway    *grpc.ClientConn  // the JSON gateway's connection to inner
	health     healthService     // the gRPC health service
	calls      callCounter       // calls in flight on public
	unused     unusedConns       // connections that have made no call
	drained    sync.Once
	closed     sync.Once
}

// newAPIServer returns a gRPC server for clients. The interceptors in options run first.
func (n *Node) newAPIServer(source access.Source, options ...grpc.ServerOption) *grpc.Server {
	unary := n.tracing.serverOptions(source.Unary, n.metrics.observeUnary, n.guard.Unary, n.api.Unary)
	server := grpc.NewServer(append(slices.Concat(options, unary),
		grpc.ChainStreamInterceptor(source.Stream, n.guard.Stream, n.api.Stream),
		grpc.ForceServerCodecV2(requestlimit.Codec()),
		grpc.MaxRecvMsgSize(requestlimit.ReceiveBytesMax),
		grpc.MaxHeaderListSize(headerBytesMax),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(streamsMax),
		grpc.ConnectionTimeout(handshakeWait),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
	)...)
	n.api.Register(server)
	return server
}

// listen opens the gRPC and HTTP ports and starts all servers.
func (n *Node) listen() error {
	grpcListener, err := n.config.Seams.Network.Listen(n.config.GRPCAddress)
	if err != nil {
		return listenError("gRPC", n.config.GRPCAddress, err)
	}
	webListener, err := n.config.Seams.Network.Listen(n.config.HTTPAddress)
	if err != nil {
		return errors.Join(listenError("HTTP", n.config.HTTPAddress, err), grpcListener.Close())
	}
	n.loopback.add(&n.config, "--grpc-addr", n.config.GRPCAddress, grpcListener.Addr())
	n.loopback.add(&n.config, "--http-addr", n.config.HTTPAddress, webListener.Addr())
	n.listening.grpcAddress, n.listening.httpAddress = grpcListener.Addr().String(), webListener.Addr().String()
	conns := newConnectionTable(&n.config, n.metrics.registry)
	grpcListener = n.keys.Listener(conns.Listener(grpcListener), mtls.Members, "h2")
	webListener = n.keys.Listener(conns.Listener(webListener), mtls.Anybody, "http/1.1")
	if n.keys != nil {
		grpcListener = logTLSErrors(grpcListener, n.config.Logger)
	}
	n.grpcAddress = n.config.advertisedAddress(n.config.GRPCAddress, grpcListener.Addr())
	n.httpAddress = n.config.advertisedAddress(n.config.HTTPAddress, webListener.Addr())
	s := &servers{inner: bufconn.Listen(1 << 20), health: healthService{health.NewServer(), n}, unused: unusedConns{table: conns}}
	relayed := access.Relayed(n.keys != nil)
	s.public = n.newAPIServer(n.connOrigin, s.unused.grpcOption(),
		grpc.ChainUnaryInterceptor(s.calls.unary), grpc.ChainStreamInterceptor(s.calls.stream))
	s.forGateway = n.newAPIServer(relayed)
	healthpb.RegisterHealthServer(s.public, s.health)
	n.api.RegisterPipeline(s.public, n.guard, n.metrics.observeCalls)
	reflection.Register(s.public)
	s.peer = grpc.NewServer(append(n.tracing.serverOptions(relayed.Unary, n.guard.UnaryForwarded, n.api.UnaryPeer),
		grpc.ChainStreamInterceptor(relayed.Stream),
		grpc.ForceServerCodecV2(requestlimit.Codec()),
		grpc.MaxRecvMsgSize(requestlimit.ReceiveBytesMax),
		grpc.ConnectionTimeout(handshakeWait),
		grpc.StaticStreamWindowSize(peer.StreamWindow),
		grpc.StaticConnWindowSize(peer.RequestWindow),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: peer.KeepaliveTime / 2}),
	)...)
	n.api.Register(s.peer)
	peerv1.RegisterPeerServer(s.peer, n.peerService)
	if err := n.initHTTP(s); err != nil {
		return errors.Join(err, grpcListener.Close(), webListener.Close())
	}
	n.servers = s
	for _, serve := range []func() error{
		func() error { return s.public.Serve(grpcListener) },
		func() error { return s.forGateway.Serve(s.inner) },
		func() error { return s.peer.Serve(n.port.Peer()) },
		func() error { return s.http.Serve(webListener) },
	} {
		n.tasks.Go(func() {
			err := serve()
			closed := errors.Is(err, grpc.ErrServerStopped) ||
				errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed)
			if err != nil && !closed && n.ctx.Err() == nil {
				n.stop(err)
			}
		})
	}
	n.tasks.Go(func() { s.health.run(n.ctx) })
	return nil
}

// initHTTP creates s.web, and s.gateway, the in-process gRPC connection over which it calls the
// API.
func (n *Node) initHTTP(s *servers) (err error) {
	s.gateway, err = grpc.NewClient("passthrough:///inner", append(access.RelayOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(innerWindow),
		grpc.WithStaticConnWindowSize(innerConnWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(apiv1.AnswerBytesMax)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.inner.DialContext(ctx) }))...)
	if err != nil {
		return err
	}
	handler, err := httpapi.New(httpapi.Config{
		Name: n.config.Name, Cluster: n.Cluster, API: n.api, Guard: n.guard, Conn: s.gateway, MuxOptions: n.tracing.gatewayOptions(),
		Livez: http.HandlerFunc(serveLivez), Readyz: http.HandlerFunc(n.serveReadyz), Metrics: n.metrics.handler(),
		Browsers: httpapi.NewBrowserCheck(n.httpHosts()), Pprof: n.config.Pprof, Console: n.consoleHandler(),
		Report: http.HandlerFunc(n.serveReport),
	})
	if err != nil {
		return err
	}
	s.http = &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			usage := markUsedByHTTP(r)
			usage.Begin(false)
			defer usage.End(false)
			handler.ServeHTTP(w, r.WithContext(n.httpOriginContext(r.Context())))
		}),
		ReadHeaderTimeout: httpHeaderWait, IdleTimeout: httpIdle, MaxHeaderBytes: headerBytesMax,
		// net/http clears this deadline at the end of the body, so it does not limit the response.
		ReadTimeout: httpapi.BodyTimeout,
		ErrorLog:    n.config.Logger.Named("http").StandardLogger(nil), ConnContext: s.unused.httpContext,
	}
	return nil
}

// close stops the server for peers and closes the gateway's connection.
func (s *servers) close() {
	if s == nil {
		return
	}
	s.closed.Do(func() {
		s.peer.Stop()
		_ = s.gateway.Close()
		_ = s.inner.Close()
	})
}
