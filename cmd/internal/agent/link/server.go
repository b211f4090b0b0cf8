package link

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

const (
	// connectionsMax limits the links of a service, and helloTimeout the wait for a link's first line.
	connectionsMax, helloTimeout = 4096, 10 * time.Second
	// helloBytesMax limits a link's first line.
	helloBytesMax = 4 << 20
	// acceptBackoff is the delay after Accept has failed, for example because no file descriptor is free.
	acceptBackoff = 100 * time.Millisecond
	// endTimeout is how long the release of a key waits until the States have dropped their copies.
	endTimeout = time.Second
)

// Handler returns the reply to a call of a State. ctx ends when the link closes.
type Handler func(ctx context.Context, from *Link, call Frame) (Frame, error)

// Config connects a [Server] to the agent.
type Config struct {
	// Handle handles each call of a State except OpServe. For OpStored it must not block, because the link
	// reads no further frame meanwhile.
	Handle Handler
	// CheckTable returns an error if other members keep the kind in another table.
	CheckTable func(ctx context.Context, kind, tableID string) error
	// Probe returns nil once the service has responded to a request.
	Probe func(ctx context.Context) error
	// FindWorker returns the pid of the process that accepts the service's connections, or zero if it finds
	// none.
	FindWorker func() int
	Warn       func(message string, args ...any)
}

// Server accepts the links of one run of the service. It is safe for concurrent use.
type Server struct {
	listener net.Listener
	secret   string
	config   Config // set by Start
	ctx      context.Context
	cancel   context.CancelFunc

	mu    sync.Mutex
	kinds map[string]*kindLinks // by name; created at the first use
}

// kindLinks is what the server knows about one kind.
type kindLinks struct {
	links    []*Link // the open links, oldest first
	isStored bool    // the kind has had a link during this run
	endedMax placement.Epoch
}

// NewServer returns a server that will accept links from a listener on loopback.
func NewServer(listener net.Listener) *Server {
	s := &Server{listener: netutil.LimitListener(listener, connectionsMax), secret: rand.Text(), kinds: map[string]*kindLinks{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// URL returns the value for [Variable]. It contains a secret, because other users of the machine can
// connect to the port too. A library of 0.15.0 refuses the policies of jobs unless the address has the query.
func (s *Server) URL() string {
	return "tcp://" + s.listener.Addr().String() + "/" + s.secret + "?policies"
}

// Start accepts links until Close is called. Call it once.
func (s *Server) Start(c Config) {
	s.config = c
	go func() {
		for order := 0; ; order++ {
			conn, err := s.listener.Accept()
			if err == nil {
				go s.serveConn(conn, order)
			} else if !ctxtime.Wait(s.ctx, acceptBackoff) {
				return
			}
		}
	}()
}

// Close closes the listener and all links.
func (s *Server) Close() {
	s.cancel()
	_ = s.listener.Close()
}

func (s *Server) serveConn(conn net.Conn, order int) {
	disconnect := func() { _ = conn.Close() }
	defer disconnect()
	defer context.AfterFunc(s.ctx, disconnect)()
	// Any user of the machine can connect, so a connection gets little memory until it has shown the secret.
	input := &io.LimitedReader{R: conn, N: helloBytesMax}
	lines := bufio.NewScanner(input)
	lines.Buffer(nil, lineBytesMax)

	hello, ok := s.readHello(conn, lines)
	if !ok {
		return
	}
	input.N = math.MaxInt64
	l := newLink(s.ctx, hello, order)
	s.add(l)
	defer s.remove(l)
	context.AfterFunc(l.ctx, disconnect)
	go l.write(conn)
	if err := l.read(lines, s.handle); err != nil {
		s.config.Warn("closing a link that has sent an invalid frame", "kind", l.Kind, "error", err)
	}
}

// readHello reads the first line of a connection. ok reports whether that is a [Hello] with the right
// secret.
func (s *Server) readHello(conn net.Conn, lines *bufio.Scanner) (hello Hello, ok bool) {
	_ = conn.SetReadDeadline(time.Now().Add(helloTimeout))
	if !lines.Scan() || json.Unmarshal(lines.Bytes(), &hello) != nil {
		return hello, false
	}
	_ = conn.SetReadDeadline(time.Time{})
	ok = subtle.ConstantTimeCompare([]byte(hello.Secret), []byte(s.secret)) == 1
	hello.Secret = "" // a sweep sends the Hello to other agents, which must not learn the secret
	return hello, ok
}

func (s *Server) handle(ctx context.Context, from *Link, call Frame) (Frame, error) {
	if call.Op == OpServe {
		return s.grant(ctx, from, call)
	}
	return s.config.Handle(ctx, from, call)
}

// kind returns the record of a kind, which it creates if necessary. The caller holds mu.
func (s *Server) kind(name string) *kindLinks {
	if s.kinds[name] == nil {
		s.kinds[name] = &kindLinks{}
	}
	return s.kinds[name]
}

func (s *Server) add(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kind(l.Kind)
	k.links, k.isStored = append(k.links, l), true
	// choose relies on the order of the connections, and their hellos can arrive in another order.
	slices.SortFunc(k.links, func(a, b *Link) int { return a.order - b.order })
}

func (s *Server) remove(l *Link) {
	l.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kind(l.Kind)
	k.links = slices.DeleteFunc(k.links, func(other *Link) bool { return other == l })
}

// Stores reports whether the service has opened a State for a kind during this run.
func (s *Server) Stores(kind string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kind(kind).isStored
}

// TakesAlarms reports whether an open State of a kind has a deadline or jobs.
func (s *Server) TakesAlarms(kind string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.kind(kind).links, func(l *Link) bool { return l.takesAlarms() })
}

// End tells the serving States of a kind that a key's epoch has ended, and waits up to endTimeout until
// they have dropped their copies of the key. A State that is slower still gets the call, only later.
func (s *Server) End(id placement.Identity, epoch placement.Epoch) {
	s.mu.Lock()
	k := s.kind(id.Kind)
	k.endedMax = max(k.endedMax, epoch)
	serving := slices.DeleteFunc(slices.Clone(k.links), func(l *Link) bool { return l.right == rightNone })
	s.mu.Unlock()
	if len(serving) == 0 {
		return
	}

	var calls sync.WaitGroup
	for _, l := range serving {
		// The call has no timeout, because a State that missed it would keep a stale copy. It fails only if
		// the link closes, and the State then drops all its copies before it serves again.
		calls.Go(func() { _, _ = l.Call(context.Background(), Frame{Op: OpEnded, Key: id.Key, Epoch: epoch}) })
	}
	waiting, cancel := context.WithCancel(context.Background())
	go func() {
		calls.Wait()
		cancel()
	}()
	ctxtime.Wait(waiting, endTimeout)
}
