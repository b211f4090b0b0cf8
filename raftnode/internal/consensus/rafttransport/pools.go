package rafttransport

import (
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// connPoolSize is how many idle connections to a peer are kept.
	connPoolSize = 3
	// pruneInterval is how often the transport discards what it holds for removed servers.
	pruneInterval = 30 * time.Second
)

// peerPool holds the outgoing connections to one peer. A [raft.NetworkTransport] can close its idle
// connections only all together, so each peer has transports of its own.
type peerPool struct {
	rpcs       *raft.NetworkTransport
	heartbeats *raft.NetworkTransport
}

func newPeerPool(config raft.NetworkTransportConfig, election time.Duration) peerPool {
	stream := config.Stream
	config.Stream = newDialOnlyLayer(stream)
	rpcs := raft.NewNetworkTransportWithConfig(&config)
	rpcs.TimeoutScale = snapshotScale

	// A slower heartbeat would be too late for the leader lease. A healed peer lags for at most
	// this timeout plus Raft's heartbeat backoff of half an election timeout.
	config.Stream, config.MaxPool, config.Timeout = newDialOnlyLayer(stream), 1, min(config.Timeout, election)
	return peerPool{rpcs, raft.NewNetworkTransportWithConfig(&config)}
}

// close closes the idle connections. An RPC in flight continues, and then closes its connection.
func (p peerPool) close() {
	for _, t := range []*raft.NetworkTransport{p.rpcs, p.heartbeats} {
		_ = t.Close() // never fails
		t.CloseStreams()
	}
}

// peerPools holds the pool of each peer. It is safe for concurrent use.
type peerPools struct {
	open func() peerPool

	mu     sync.Mutex
	byPeer map[raft.ServerID]peerPool
	closed bool
}

// of returns the pool of a peer. After close, it returns a closed one.
func (p *peerPools) of(id raft.ServerID) peerPool {
	p.mu.Lock()
	defer p.mu.Unlock()
	pool, ok := p.byPeer[id]
	if ok {
		return pool
	}
	pool = p.open()
	if p.closed {
		pool.close()
	}
	p.byPeer[id] = pool
	return pool
}

func (p *peerPools) prune(removed func(raft.ServerID) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, pool := range p.byPeer {
		if removed(id) {
			pool.close()
			delete(p.byPeer, id)
		}
	}
}

func (p *peerPools) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, pool := range p.byPeer {
		pool.close()
	}
}

// pruneRemoved regularly discards the connections and records of the servers outside Raft's configuration,
// until the transport stops. A later RPC to such a server still works, and starts afresh.
func (t *Transport) pruneRemoved(r *raft.Raft) {
	removed := func(id raft.ServerID) bool { return !isServer(r, id) }
	for {
		select {
		case <-t.quit:
			return
		case <-time.After(pruneInterval):
		}
		t.pools.prune(removed)
		t.peers.prune(removed)
		t.window.prune(removed)
		t.emptyAppends.prune(removed)
	}
}

// deletePeers deletes the removed servers from m.
func deletePeers[V any](m map[raft.ServerID]V, removed func(raft.ServerID) bool) {
	maps.DeleteFunc(m, func(id raft.ServerID, _ V) bool { return removed(id) })
}

// dialOnlyLayer is a stream layer that accepts no connections and does not close the underlying
// layer.
type dialOnlyLayer struct {
	raft.StreamLayer
	once sync.Once
	done chan struct{}
}

func newDialOnlyLayer(stream raft.StreamLayer) *dialOnlyLayer {
	return &dialOnlyLayer{StreamLayer: stream, done: make(chan struct{})}
}

// Accept blocks until Close.
func (d *dialOnlyLayer) Accept() (net.Conn, error) {
	<-d.done
	return nil, net.ErrClosed
}

// Close unblocks Accept.
func (d *dialOnlyLayer) Close() error {
	d.once.Do(func() { close(d.done) })
	return nil
}
