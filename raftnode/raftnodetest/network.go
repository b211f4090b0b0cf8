package raftnodetest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// Network is a network in memory. Hosts are names; an address is host:port. Each pair of hosts has a link in either
// direction, which can be cut and delayed. Bytes that meet a cut link are sent again as TCP does it, at times that double,
// and go on at the first that finds the link healed; a host that is reset loses its connections at once, as when its
// process is killed.
//
// Every goroutine of the network ends when the connections that it serves are closed.
type Network struct {
	// Late, unless it is nil, is called for whatever goes from one host to another, as many bytes at once, or none for a
	// connection that is opened. It returns how much longer that takes than the link says. Set it before the network is used.
	Late func(from, to string, bytes int) time.Duration

	mu        sync.Mutex
	listeners map[string]*listener
	links     map[link]*state
	conns     map[*pair]struct{}
	connected uint64 // connections so far
}

type link struct{ from, to string }

type state struct {
	cut   bool
	delay time.Duration
}

// NewNetwork returns a network without hosts. A host comes to be by being named.
func NewNetwork() *Network {
	return &Network{listeners: map[string]*listener{}, links: map[link]*state{}, conns: map[*pair]struct{}{}}
}

// Host is the network as one host sees it.
type Host struct {
	network *Network
	name    string
}

// Host returns the network as seen from the host of that name.
func (n *Network) Host(name string) *Host { return &Host{n, name} }

// hostOf is the host part of an address.
func hostOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	return host
}

// set changes links in both directions between the two hosts, or in one.
func (n *Network) set(from, to string, change func(*state)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.links[link{from, to}]
	if s == nil {
		s = &state{}
		n.links[link{from, to}] = s
	}
	change(s)
}

// Cut cuts or heals the link from one host to another, in that direction alone.
func (n *Network) Cut(from, to string, cut bool) { n.set(from, to, func(s *state) { s.cut = cut }) }

// Delay makes whatever goes from one host to another take that much longer.
func (n *Network) Delay(from, to string, d time.Duration) {
	n.set(from, to, func(s *state) { s.delay = d })
}

// Isolate cuts or heals all links between a host and the others.
func (n *Network) Isolate(host string, cut bool, others ...string) {
	for _, o := range others {
		if o == host {
			continue
		}
		n.Cut(host, o, cut)
		n.Cut(o, host, cut)
	}
}

// Reset closes every connection of a host at once and stops its listeners, as when its process is killed.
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
	for _, l := range ls { // first, so that nobody opens another connection meanwhile
		_ = l.Close()
	}
	n.Break(host)
}

// Break closes every connection of a host at once; others can be opened.
func (n *Network) Break(host string) {
	n.mu.Lock()
	var conns []*pair
	for p := range n.conns {
		if p.a == host || p.b == host {
			conns = append(conns, p)
		}
	}
	n.mu.Unlock()
	slices.SortFunc(conns, func(a, b *pair) int { return cmp.Compare(a.number, b.number) })
	for _, p := range conns {
		p.close()
	}
}

// state is how long it takes to go over all of the links, and whether one is cut.
func (n *Network) state(links []link) (delay time.Duration, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		if s := n.links[l]; s != nil {
			delay, cut = delay+s.delay, cut || s.cut
		}
	}
	return delay, cut
}

// Listen makes the host listen on an address, which must be its own.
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

// Dial connects from the host to an address. It is refused when nobody listens there, and waits for ctx when a link is
// cut.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to := hostOf(address)
	there, back, s := link{h.name, to}, link{to, h.name}, &sleeper{done: ctx.Done()}
	if !h.network.late(s, there, 0) || !h.network.pass(s, resendOpen, there, back) {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: ctx.Err()}
	}
	h.network.mu.Lock()
	l := h.network.listeners[address]
	h.network.mu.Unlock()
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: "memory", Err: fmt.Errorf("%s: connection refused", address)}
	}
	local, remote := h.network.connect(h.name, to)
	select {
	case l.ch <- remote:
		select {
		case <-l.done: // it was closed meanwhile
		default:
			return local, nil
		}
	case <-l.done:
	case <-ctx.Done():
	}
	_ = local.Close()
	_ = remote.Close()
	return nil, &net.OpError{Op: "dial", Net: "memory", Err: fmt.Errorf("%s: connection refused", address)}
}

// After how long TCP sends again what was not answered, for the first time; each time is twice as long as the one before.
// The values are those of Linux.
const (
	resendOpen  = time.Second
	resendBytes = 200 * time.Millisecond
	resendMax   = 2 * time.Minute
)

// pass waits until something has gone over all of the links, and reports false when the sleeper was woken before. resend is when it is sent again if it was lost.
func (n *Network) pass(s *sleeper, resend time.Duration, links ...link) bool {
	for {
		delay, cut := n.state(links)
		if cut {
			delay = resend
			resend = min(2*resend, resendMax)
		}
		if slept := s.sleep(delay); !slept || !cut {
			return slept
		}
	}
}

// late waits as long as Late says, and reports false when the sleeper was woken before.
func (n *Network) late(s *sleeper, l link, bytes int) bool {
	return n.Late == nil || s.sleep(n.Late(l.from, l.to, bytes))
}

// sleeper sleeps again and again with one timer, until a channel is closed.
type sleeper struct {
	done  <-chan struct{}
	timer *time.Timer
}

// sleep reports whether the time has passed.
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

// Addr is the address.
func (l *listener) Addr() net.Addr { return addr(l.address) }
