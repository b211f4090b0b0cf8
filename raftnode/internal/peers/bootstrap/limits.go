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

// Limits returns the smallest limits among the cluster's servers, because each must hold the whole
// state. A server that is down still counts until it is removed, if this process has heard from it.
func (b *Bootstrapper) Limits() Limits { return *b.limits.smallest.Load() }

// recordLimits records the limits of a server of this cluster.
func (b *Bootstrapper) recordLimits(server string, l Limits) {
	if l.Placements <= 0 || l.Alarms <= 0 { // the hello has none
		return
	}
	b.limits.mu.Lock()
	b.limits.byServer[server] = l
	b.limits.mu.Unlock()
	b.updateLimits()
}

// updateLimits discards the limits of servers that are not in the Raft group, and finds the smallest
// of the rest.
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
