package runner

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// proxiedRaft is where a server behind a proxy listens, on the loopback interface of its own host.
var proxiedRaft = net.JoinHostPort("127.0.0.1", strconv.Itoa(raftPort))

// proxied reports whether the servers' Raft ports are behind proxies.
func (s *Scenario) proxied() bool {
	return slices.ContainsFunc(s.Faults, func(f nemesis.Fault) bool { return f.Kind == nemesis.RestartProxy })
}

// proxy forwards the connections to a port of a host. It is not safe for concurrent use.
type proxy struct {
	host    procs.Site
	port    int
	connect func(context.Context) (net.Conn, error) // to a server
	cancel  context.CancelFunc                      // nil before the first start
	tasks   sync.WaitGroup
}

// newSidecar returns a proxy in front of the Raft port of the server on host.
func newSidecar(host procs.Site) *proxy {
	return &proxy{
		host:    host,
		port:    raftPort,
		connect: func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, "tcp", proxiedRaft) },
	}
}

// start opens the port.
func (p *proxy) start() error {
	var listener net.Listener
	err := p.host.Do(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(p.host.Address(), strconv.Itoa(p.port)))
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = func() {
		_ = listener.Close()
		cancel()
	}
	p.tasks.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.tasks.Go(func() { p.forward(ctx, conn) })
		}
	})
	return nil
}

// forward connects a client to the server, until either closes its connection or ctx is done.
func (p *proxy) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := p.connect(ctx)
	if err != nil {
		return
	}
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pipe := func(to io.Writer, from io.Reader) {
		// The wrappers rule out splice, whose pooled pipes would count as leaked files.
		_, _ = io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from})
		cancel()
	}
	p.tasks.Go(func() { pipe(server, client) })
	p.tasks.Go(func() { pipe(client, server) })
	<-ctx.Done()
}

// stop closes the port and all connections. p may be nil.
func (p *proxy) stop() {
	if p != nil && p.cancel != nil {
		p.cancel()
		p.tasks.Wait()
	}
}

var _ nemesis.Proxied = (*cluster)(nil)

// RestartProxy stops the proxies of all servers for duration d. The leader's proxy stops last and
// starts first: followers that reach each other while the leader refuses them are right to replace it.
func (k *cluster) RestartProxy(d time.Duration) (err error) {
	servers := k.currentServers()
	if i := slices.Index(servers, k.server(k.Leader())); i > 0 {
		servers[0], servers[i] = servers[i], servers[0]
	}
	for _, s := range slices.Backward(servers) {
		s.proxy.stop()
	}
	time.Sleep(d)
	for _, s := range servers {
		err = errors.Join(err, s.proxy.start())
	}
	return err
}
