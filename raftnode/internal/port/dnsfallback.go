package port

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"net/netip"
	"sync"
	"time"

	"github.com/berth/berth/internal/dnsname"
)

// fallbacksMax limits the addresses in a dnsFallback. It exceeds the size of any cluster.
const fallbacksMax = 64

// lookupWait is how long a dial waits for DNS if it has an IP address to fall back on. A new leader
// renews no lease until it has connected to a follower.
const lookupWait = 250 * time.Millisecond

// dnsFallback lets servers reconnect while their names do not resolve. Followers have no Raft
// connections to each other, so they could not elect a leader otherwise. The periodic hellos keep
// it up to date. An outdated IP address is harmless, because the handshake checks who responds.
type dnsFallback struct {
	mu    sync.Mutex
	peers map[string]fallback // by advertised address
}

type fallback struct {
	ip         netip.Addr // at which the name last reached a server of this cluster
	unresolved bool       // the last lookup failed, perhaps slowly
}

// reached records that a server of this cluster, or one that forms it, responded at the address
// that it advertises.
func (f *dnsFallback) reached(address string, remote net.Addr) {
	at, err := netip.ParseAddrPort(remote.String())
	if err != nil || !dnsname.IsName(address) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.peers == nil {
		f.peers = map[string]fallback{}
	}
	if _, ok := f.peers[address]; !ok && len(f.peers) >= fallbacksMax {
		clear(f.peers) // the next hellos restore those that are in use
	}
	f.peers[address] = fallback{ip: at.Addr(), unresolved: f.peers[address].unresolved}
}

// pinned returns address pinned to its last IP address, and whether to dial that instead.
func (f *dnsFallback) pinned(address string) (endpoint string, use bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.peers[address]
	return address + "/" + p.ip.String(), p.unresolved
}

func (f *dnsFallback) setUnresolved(address string, unresolved bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p, ok := f.peers[address]; ok {
		f.peers[address] = fallback{p.ip, unresolved}
	}
}

// dial connects to address. A hello always resolves the name, because it accepts any server.
func (f *dnsFallback) dial(ctx context.Context, network Network, kind Kind, address string) (net.Conn, error) {
	endpoint, use := f.pinned(address)
	if kind == KindHello || !use {
		c, err := f.dialName(ctx, network, kind, address)
		_, unresolved := errors.AsType[*net.DNSError](err)
		f.setUnresolved(address, unresolved)
		endpoint, use = f.pinned(address)
		if kind == KindHello || !use || !unresolved || ctx.Err() != nil {
			return c, err
		}
	}
	c, err := network.Dial(ctx, endpoint)
	if err != nil {
		f.setUnresolved(address, false) // the server may have moved
	}
	return c, err
}

// dialName resolves address and connects to it. If the dial can fall back, a lookup that takes longer
// than lookupWait fails with a [net.DNSError].
func (f *dnsFallback) dialName(ctx context.Context, network Network, kind Kind, address string) (net.Conn, error) {
	f.mu.Lock()
	_, known := f.peers[address]
	f.mu.Unlock()
	if kind == KindHello || !known {
		return network.Dial(ctx, address)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var timeout *time.Timer
	// net.Dialer calls these hooks too.
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { timeout = time.AfterFunc(lookupWait, cancel) },
		DNSDone:  func(httptrace.DNSDoneInfo) { timeout.Stop() },
	})
	return network.Dial(ctx, address)
}
