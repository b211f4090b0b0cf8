package port

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"

	"github.com/berth/berth/internal/dnsname"
)

// fallbacksMax limits the addresses in a dnsFallback. It exceeds the size of any cluster.
const fallbacksMax = 64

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
		c, err := network.Dial(ctx, address)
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
