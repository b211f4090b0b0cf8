package raftnode

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/peerv1"
)

// peerKeepalive is after how long without an answer a server asks another whether it is there; gRPC allows no less.
const peerKeepalive = 10 * time.Second

// peerAnswer is how long a server may take to answer what it knows by heart, before the connection to it is taken for dead.
const peerAnswer = time.Second

// peerIdle is after how long without a call a connection is given up. Until then gRPC connects again and again, also to a server that was
// removed.
const peerIdle = time.Minute

// peers are the gRPC connections to other servers, over their Raft ports.
//
// What a cut network lost TCP sends again at times that double, so a connection that was in use stays silent for as long
// again after the network has healed. So when a call is not answered soon, the other server is asked for what it knows by
// heart; when that is not answered either, the connection is broken, and gRPC makes another.
//
// Forwarded batches of placements have a connection of their own. They can fill it for seconds, and
// read leases, session keepalives and single calls must not wait behind them.
type peers struct {
	node  *Node
	tasks sync.WaitGroup
	mu    sync.Mutex
	list  map[peerKey]*peer
	roll  *roll // that is being called; nil when none is
	over  bool
}

type peerKey struct {
	server string
	bulk   bool
}

// peer is one connection to a server.
type peer struct {
	server string
	grpc   *grpc.ClientConn

	mu      sync.Mutex
	conn    *countingConn // the newest
	checked bool          // a check is on its way
}

func newPeers(n *Node) *peers { return &peers{node: n, list: map[peerKey]*peer{}} }

// get returns the connection to a server, which is made when it is first used and again whenever it breaks.
func (p *peers) get(server string) (*grpc.ClientConn, error) {
	return p.connect(peerKey{server: server})
}

// forwarder is a connection to a server that sends batches of placements over the bulk connection.
type forwarder struct {
	*grpc.ClientConn
	peers  *peers
	server string
}

// Invoke makes a unary call.
func (f forwarder) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	conn := f.ClientConn
	if method == apiv1.Placements_BatchPlace_FullMethodName {
		var err error
		if conn, err = f.peers.connect(peerKey{f.server, true}); err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
	}
	return conn.Invoke(ctx, method, req, reply, opts...)
}

// countingConn counts the bytes that it has read.
type countingConn struct {
	net.Conn
	read atomic.Uint64
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(uint64(n))
	return n, err
}

func (p *peers) connect(key peerKey) (*grpc.ClientConn, error) {
	server := key.server
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over {
		return nil, net.ErrClosed
	}
	if x := p.list[key]; x != nil {
		return x.grpc, nil
	}
	x := &peer{server: server}
	timing, _ := group.TimingNamed(p.node.config.Timing) // validated
	c, err := grpc.NewClient("passthrough:///"+server, append(p.node.tracing.peer(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the port's greeting says who is who
		grpc.WithContextDialer(func(ctx context.Context, server string) (net.Conn, error) {
			conn, err := p.node.port.DialPeer(ctx, server)
			if err != nil {
				return nil, err
			}
			x.mu.Lock()
			defer x.mu.Unlock()
			x.conn = &countingConn{Conn: conn}
			return x.conn, nil
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 200 * time.Millisecond},
			MinConnectTimeout: timing.Election,
		}),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			late := time.AfterFunc(timing.Election, func() { p.check(x) })
			defer late.Stop()
			return call(ctx, method, req, reply, cc, opts...)
		}),
		grpc.WithIdleTimeout(peerIdle),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(apiv1.AnswerBytesMax)),
		// A machine that is gone answers nothing, and its connection would be used again and again.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: peerKeepalive, Timeout: 3 * time.Second}),
	)...)
	if err != nil {
		return nil, err
	}
	x.grpc = c
	p.list[key] = x
	return c, nil
}

// check closes a connection on which nothing arrives. If the probe times out while other data
// arrives, the connection is only busy, and check probes again.
func (p *peers) check(x *peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.over || x.checked || x.conn == nil {
		return
	}
	x.checked = true
	conn := x.conn
	p.tasks.Go(func() {
		for {
			before := conn.read.Load()
			ctx, cancel := context.WithTimeout(p.node.ctx, peerAnswer)
			_, err := peerv1.NewPeerClient(x.grpc).Progress(ctx, &peerv1.ProgressRequest{})
			cancel()
			if status.Code(err) != codes.DeadlineExceeded {
				break
			}
			if conn.read.Load() == before {
				_ = conn.Close()
				break
			}
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		x.checked = false
	})
}

// roll is who answers of the voters.
type roll struct {
	voters int
	up     atomic.Int64
	done   chan struct{} // closed when all have answered, or had the time to
}

// majority says whether a majority of the voters answers while ctx lasts. Whoever asks meanwhile shares the answers: without a leader every call
// wants to know, and a server takes few strangers at once.
func (p *peers) majority(ctx context.Context, g *group.Group) bool {
	p.mu.Lock()
	if p.over {
		p.mu.Unlock()
		return false
	}
	if p.roll == nil {
		p.roll = &roll{done: make(chan struct{})}
		p.callLocked(p.roll, g)
	}
	r := p.roll
	p.mu.Unlock()
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	return int(r.up.Load()) > r.voters/2
}

// callLocked asks every voter.
func (p *peers) callLocked(r *roll, g *group.Group) {
	var answers sync.WaitGroup
	ctx, cancel := context.WithTimeout(p.node.ctx, helloTimeout)
	for _, s := range g.Servers() {
		if !s.Voter {
			continue
		}
		r.voters++
		if s.Name == p.node.config.Name {
			r.up.Add(1)
			continue
		}
		answers.Go(func() {
			address, err := p.node.resolve(s.Name)
			if err != nil {
				return
			}
			if reply, err := p.node.port.Hello(ctx, address, nil); err == nil && reply.Server == s.Name {
				r.up.Add(1)
			}
		})
	}
	p.tasks.Go(func() {
		defer cancel()
		answers.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.roll = nil
		close(r.done)
	})
}

func (p *peers) close() {
	p.mu.Lock()
	p.over = true
	for _, x := range p.list {
		_ = x.grpc.Close()
	}
	p.mu.Unlock()
	p.tasks.Wait()
}
