package bootstrap

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// A server that is first started without --join forms a cluster of its own, which a later --join does
// not undo. The servers of other clusters at its --join addresses are its rivals: clients probably have
// all of them in one list. The server does not start to serve while it has a rival. A rival that appears
// later is only reported, so a stray server stops no running cluster.

// startedAlone reports whether this server formed its cluster alone, has never had a peer, and is now
// configured as one of several. A restored server is alone on purpose, and has no bootstrap address.
func (b *Bootstrapper) startedAlone() bool {
	id := b.server.Identity()
	if b.config.Expect == 1 || b.config.Cluster == id.Cluster || len(id.BootstrapServers) != 1 {
		return false
	}
	first := id.BootstrapServers[0]
	hadPeers := b.config.SavedAddresses != nil || b.peers.heardSince(time.Time{})
	return first.Incarnation == id.Incarnation && first.Address != "" && !hadPeers
}

// Rivals describes the server's rivals and the next step, or returns "" if it has none.
func (b *Bootstrapper) Rivals() string {
	if !b.startedAlone() {
		return ""
	}
	var rivals []string
	for _, o := range b.peers.seenWithin(observationTTL + helloTimeout) { // spans a round of a running server
		if o.inJoin && o.hello.Cluster != "" && o.hello.Cluster != b.cluster() {
			rivals = append(rivals, o.handshake.Server)
		}
	}
	if rivals == nil {
		return ""
	}
	return fmt.Sprintf("once started alone and formed its own cluster, but --join leads to another at %s; "+
		"keep the cluster that has your data, and restart the servers of the others together, each with a new, empty --data-dir; or pass --expect 1 to serve alone",
		strings.Join(rivals, ", "))
}

// awaitNoRivals returns when the server may serve the cluster in its data directory.
func (b *Bootstrapper) awaitNoRivals(ctx context.Context) error {
	for begin := time.Now(); b.startedAlone(); {
		searched := b.probedAll.Load() && time.Since(begin) >= formDelayElections*b.config.ElectionTimeout
		if rivals := b.Rivals(); rivals != "" {
			b.warn(b.address, "not serving beside another cluster", "cause", "this server "+rivals)
		} else if searched {
			break
		}
		if !ctxtime.Wait(ctx, helloIntervalForming) {
			return context.Cause(ctx)
		}
	}
	return nil
}
