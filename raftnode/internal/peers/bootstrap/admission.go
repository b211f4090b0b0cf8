package bootstrap

import (
	"slices"

	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/peers/membership"
)

// toldToJoin reports whether the configuration points this server at the cluster of a peer. That a
// cluster makes contact proves nothing, even if it has a server in this slot: it may be looking for
// one that used to have this address, and slots repeat between clusters.
func (b *Bootstrapper) toldToJoin(o observation) bool {
	h := &o.hello
	hasState := len(h.Servers) > 0 || len(h.BootstrapServers) > 0 || h.hasSlot(b.config.Slot)
	return (hasState && (o.inJoin || h.Cluster == b.config.Cluster)) || b.isFirstServerOf(h)
}

// isFirstServerOf reports whether this server's configuration once formed the sender's cluster: it
// names no other server, and the only bootstrap server had this slot and this advertised address.
func (b *Bootstrapper) isFirstServerOf(h *hello) bool {
	namesOthers := slices.ContainsFunc(b.config.Join, func(address string) bool { return address != b.address })
	return !namesOthers && len(h.BootstrapServers) == 1 && b.replaces(h.BootstrapServers[0])
}

func (b *Bootstrapper) replaces(f storage.BootstrapServer) bool {
	return membership.InSlot(f.Server, b.config.Slot) && f.Address == b.address
}

// withoutOtherClusters drops the peers that do not belong to the cluster in the configuration, if
// that names one.
func (b *Bootstrapper) withoutOtherClusters(peers []observation) []observation {
	return slices.DeleteFunc(peers, func(o observation) bool {
		if b.config.Cluster == "" || o.hello.Cluster == b.config.Cluster {
			return false
		}
		if o.hello.Cluster != "" {
			b.warn(o.handshake.Address, "ignoring a server that does not belong to the cluster in --join-cluster",
				"server", o.handshake.Server, "cluster", o.hello.Cluster)
		}
		return true
	})
}
