package raftnodetest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Network is an in-memory network. A host is any name, and an address is host:port. Each pair of
// hosts has one link in each direction, which can be cut or delayed. As in TCP, data sent over a
// cut link is retransmitted with exponential backoff, and arrives with the first retransmission
// after the link has healed.
//
// The network's goroutines exit when the connections that they serve are closed.
type Network struct {
	// Late, if not nil, returns an extra delay on top of the link's own. It is called for each
	// chunk of data, and with zero bytes when a connection is opened or closed. Set it before using
	// the network.
	Late func(from, to string, bytes int) time.Duration

	mu        sync.Mutex
	listeners map[string]*listener
	links     map[link]*linkState
	conns     map[*connection]struct{}
	killed    map[string]bool // hosts that cannot dial
	connected uint64          // number of connections so far
}

type link struct{ from, to string }

type linkState struct {
	cut   bool
	delay time.Duration
}

// NewNetwork returns an empty network. Hosts need not be declared.
func NewNetwork() *Network {
	return &Network{
		listeners: map[string]*listener{},
		links:     map[link]*linkState{},
		conns:     map[*connection]struct{}{},
		killed:    map[string]bool{},
	}
}

// Host is one host's view of the network. It implements [raftnode.Network].
type Host struct {
	network *Network
	name    string
}

// Host returns the host with the given name.
func (n *Network) Host(name string) *Host { return &Host{n, name} }

// hostOf returns the host part of an address.
func hostOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	return host
}

// updateLink applies change to the link from one host to another.
func (n *Network) updateLink(from, to string, change func(*linkState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.links[link{from, to}]
	if s == nil {
		s = &linkState{}
		n.links[link{from, to}] = s
	}
	change(s)
}

// Cut cuts or heals the link from one host to another, in that direction only.
func (n *Network) Cut(from, to string, cut bool) {
	n.updateLink(from, to, func(s *linkState) { s.cut = cut })
}

// Delay sets the latency of the link from one host to another.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.updateLink(from, to, func(s *linkState) { s.delay = d })
}

// Isolate cuts or heals the links between a host and the others, in both directions.
func (n *Network) Isolate(host string, cut bool, others ...string) {
	for _, o := range others {
		if o == host {
			continue
		}
		n.Cut(host, o, cut)
		n.Cut(o, host, cut)
	}
}

// Reset immediately closes all connections and listeners of a host, as if its process was killed.
func (n *Network) Reset(host string) {
	n.mu.Lock()
	var ls []*listener
	for addr, l := range n.listeners {
		if hostOf(addr) == host {
			ls = append(ls, l)
		}
	}
	n.mu.Unlock()
	slices.SortFunc(ls, func(a, b *listener) int { return strings.Compare(a.address, b.address) })
	for _, l := range ls { // first, so that no new connection is opened
		_ = l.Close()
	}
	n.Break(host)
}

// Break immediately closes all connections of a host. New ones can still be opened.
func (n *Network) Break(host string) {
	n.mu.Lock()
	var conns []*connection
	for p := range n.conns {
		if p.a == host || p.b == host {
			conns = append(conns, p)
		}
	}
	n.mu.Unlock()
	slices.SortFunc(conns, func(a, b *connection) int { return cmp.Compare(a.number, b.number) })
	for _, p := range conns {
		p.close()
	}
}

// pathState returns the total delay of the links, and whether any of them is cut.
func (n *Network) pathState(links []link) (delay time.Duration, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		if s := n.links[l]; s != nil {
			delay, cut = delay+s.delay, cut || s.cut
		}
	}
	return delay, cut
}

// Listen listens on an address, which must belong to the host.
func (h *Host) Listen(address string) (net.Listener, error) {
	if hostOf(address) != h.name {
		return nil, fmt.Errorf("listen %s: not an address of %s", address, h.name)
	}
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if h.network.listeners[address] != nil {
		return nil, fmt.Errorf("listen %s: address already in use", address)
	}
	l := &listener{network: h.network, address: address, ch: make(chan net.Conn), done: make(chan struct{})}
	h.network.listeners[address] = l
	return l, nil
}

// Dial connects from the host to an address. It fails with "connection refused" if nothing listens
// there. While a link is cut, it keeps retrying until ctx is done.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to := hostOf(address)
	forward, back, s := link{h.name, to}, link{to, h.name}, &sleeper{done: ctx.Done()}
	if !h.network.extraDelay(s, forward, 0) || !h.network.traverse(s, resendOpen, forward, back) {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: ctx.Err()}
	}
	h.network.mu.Lock()
	l, killed := h.network.listeners[address], h.network.killed[h.name]
	h.network.mu.Unlock()
	if killed {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: net.ErrClosed}
	}
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: refused(address)}
	}
	local, remote := h.network.connect(h.name, to)
	select {
	case l.ch <- remote:
		select {
		case <-l.done: // the listener was closed concurrently
		default:
			return local, nil
		}
	case <-l.done:
	case <-ctx.Done():
	}
	_ = local.Close()
	_ = remote.Close()
	return nil, &net.OpError{Op: "dial", Net: "memory", Err: refused(address)}
}

func refused(address string) error { return fmt.Errorf("%s: %w", address, syscall.ECONNREFUSED) }

// Kill is like [Network.Reset], and also makes the host's dials fail until revive is called. A program
// on the host can then shut down without notifying a peer.
func (n *Network) Kill(host string) (revive func()) {
	n.setKilled(host, true)
	n.Reset(host)
	return func() { n.setKilled(host, false) }
}

func (n *Network) setKilled(host string, killed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.killed[host] = killed
}

// TCP's retransmission timeouts, as in Linux: the initial ones for opening a connection and for
// data, and the maximum. The timeout doubles after each retransmission.
const (
	resendOpen  = time.Second
	resendBytes = 200 * time.Millisecond
	resendMax   = 2 * time.Minute
)

// traverse waits until a packet has crossed all the links. It returns false if the sleeper is
// canceled first. resend is the initial retransmission timeout.
func (n *Network) traverse(s *sleeper, resend time.Duration, links ...link) bool {
	for {
		delay, cut := n.pathState(links)
		if cut {
			delay = resend
			resend = min(2*resend, resendMax)
		}
		if slept := s.sleep(delay); !slept || !cut {
			return slept
		}
	}
}

// extraDelay waits for the delay that Late returns. It returns false if the sleeper is canceled
// first.
func (n *Network) extraDelay(s *sleeper, l link, bytes int) bool {
	return n.Late == nil || s.sleep(n.Late(l.from, l.to, bytes))
}

// sleeper reuses one timer for many sleeps. Closing done cancels it.
type sleeper struct {
	done  <-chan struct{}
	timer *time.Timer
}

// sleep waits for d. It returns false if the sleeper is canceled first.
func (s *sleeper) sleep(d time.Duration) bool {
	switch {
	case d <= 0:
		return true
	case s.timer == nil:
		s.timer = time.NewTimer(d)
	default:
		s.timer.Reset(d)
	}
	select {
	case <-s.timer.C:
		return true
	case <-s.done:
		return false
	}
}

type addr string

func (addr) Network() string  { return "memory" }
func (a addr) String() string { return string(a) }

type listener struct {
	network *Network
	address string
	ch      chan net.Conn
	once    sync.Once
	done    chan struct{}
}

// Accept waits for a connection.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.ch:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close stops listening.
func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.network.mu.Lock()
		delete(l.network.listeners, l.address)
		l.network.mu.Unlock()
	})
	return nil
}

// Addr returns the listener's address.
func (l *listener) Addr() net.Addr { return addr(l.address) }
