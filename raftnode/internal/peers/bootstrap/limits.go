package bootstrap

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/raftnode/internal/peers/membership"
)

// Limits bound the size of the replicated state.
type Limits struct {
	Placements int `json:"placements"`
	Alarms     int `json:"alarms"`
}

// limitTable holds the limits that the cluster's other servers have sent in their hellos.
type limitTable struct {
	mu       sync.Mutex
	byServer map[string]Limits
	smallest atomic.Pointer[Limits] // includes this server's; read for each placement
}

// Limits returns the smallest limits among the cluster's servers, because every server must hold the whole
// state. A server that is down counts until it is removed from the cluster, provided that this process has
// received its limits.
func (b *Bootstrapper) Limits() Limits { return *b.limits.smallest.Load() }

// recordLimits records the limits of a server of this cluster.
func (b *Bootstrapper) recordLimits(server string, l Limits) {
	if l.Placements <= 0 || l.Alarms <= 0 { // the server's hello had no limits
		return
	}
	b.limits.mu.Lock()
	b.limits.byServer[server] = l
	b.limits.mu.Unlock()
	b.updateLimits()
}

// updateLimits discards the limits of the servers that are not in the Raft group. It then recomputes the
// smallest limits of the remaining servers and this one.
func (b *Bootstrapper) updateLimits() {
	g, t := b.server.Group(), &b.limits
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byServer, func(server string, _ Limits) bool {
		return g == nil || !membership.InConfiguration(g, server)
	})
	smallest := b.config.Limits
	for _, l := range t.byServer {
		smallest.Placements = min(smallest.Placements, l.Placements)
		smallest.Alarms = min(smallest.Alarms, l.Alarms)
	}
	if previous := t.smallest.Swap(&smallest); *previous != smallest {
		b.config.Logger.Info("the smallest limits among the servers have changed",
			"max-placements", smallest.Placements, "max-alarms", smallest.Alarms)
	}
}
