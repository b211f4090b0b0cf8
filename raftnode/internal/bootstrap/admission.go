package bootstrap

import (
	"slices"

	"github.com/berth/berth/raftnode/internal/membership"
	"github.com/berth/berth/raftnode/internal/storage"
)

// toldToJoin reports whether the configuration points this server at the cluster of a peer. That a
// cluster makes contact proves nothing, even if it has a server in this slot: it may be looking for
// one that used to have this address, and slots repeat between clusters.
func (a *Bootstrapper) toldToJoin(o observation) bool {
	h := &o.hello
	hasState := len(h.Servers) > 0 || len(h.BootstrapServers) > 0 || h.hasSlot(a.config.Slot)
	return hasState && (o.inJoin || h.Cluster == a.config.Cluster) || a.isFirstServerOf(h)
}

// isFirstServerOf reports whether this server's configuration once formed the sender's cluster: it
// names no other server, and the only bootstrap server had this slot and this advertised address.
func (a *Bootstrapper) isFirstServerOf(h *hello) bool {
	namesOthers := slices.ContainsFunc(a.config.Join, func(address string) bool { return address != a.address })
	return !namesOthers && len(h.BootstrapServers) == 1 && a.replaces(h.BootstrapServers[0])
}

func (a *Bootstrapper) replaces(f storage.BootstrapServer) bool {
	return membership.InSlot(f.Server, a.config.Slot) && f.Address == a.address
}

// withoutOtherClusters drops the peers that do not belong to the cluster in the configuration, if
// that names one.
func (a *Bootstrapper) withoutOtherClusters(peers []observation) []observation {
	return slices.DeleteFunc(peers, func(o observation) bool {
		if a.config.Cluster == "" || o.hello.Cluster == a.config.Cluster {
			return false
		}
		if o.hello.Cluster != "" {
			a.warn(o.handshake.Address, "ignoring a server that does not belong to the cluster in --join-cluster", "server", o.handshake.Server, "cluster", o.hello.Cluster)
		}
		return true
	})
}
