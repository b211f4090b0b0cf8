package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// A server that is restored, or is first started without --join, has a cluster of its own, which --join
// does not undo. The servers of other clusters at its --join addresses are its rivals: clients probably
// have all of them in one list. Until it has a peer:
//   - It does not start to serve while it has a rival. A rival that no longer responds still counts,
//     because it may be partitioned.
//   - A rival that appears later is only reported, so a stray server stops no running cluster.
//   - If two such servers began to serve during a partition, the later one stops when they meet.

// rivalTTL is how long a server that already serves reports a rival. It spans a round of hellos.
const rivalTTL = observationTTL + helloTimeout

// rivalTable is what a server has learned about its rivals since it started.
type rivalTable struct {
	mu           sync.Mutex
	rivals       map[string]observation // by advertised address
	hasPeer      bool                   // a server that was added to this cluster has sent a hello
	servingSince time.Time              // zero until AwaitNoRivals has returned
}

// record handles a hello. cluster is the ID of this server's cluster.
func (t *rivalTable) record(o observation, cluster string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	address := o.handshake.Address
	switch o.hello.Cluster {
	case "":
		delete(t.rivals, address) // an empty server has replaced the rival
	case cluster:
		delete(t.rivals, address)
		// An empty server takes this cluster's ID at once, but has no state until it is added.
		t.hasPeer = t.hasPeer || len(o.hello.Servers) > 0 || len(o.hello.RaftServers) > 0
	default:
		_, known := t.rivals[address]
		if known || (o.inJoin && len(t.rivals) < peersMax) {
			t.rivals[address] = o
		}
	}
}

// names returns the sorted names of the rivals that count.
func (t *rivalTable) names() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.rivals {
		if t.servingSince.IsZero() || time.Since(o.at) < rivalTTL {
			names = append(names, o.handshake.Server)
		}
	}
	slices.Sort(names)
	return names
}

func (t *rivalTable) state() (hasPeer bool, servingSince time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hasPeer, t.servingSince
}

func (t *rivalTable) beginServing() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.servingSince = time.Now()
}

// startedAlone reports whether this server was restored or formed its cluster alone, has never had a
// peer, and is now configured as one of several.
func (b *Bootstrapper) startedAlone() bool {
	id := b.server.Identity()
	if b.config.Expect == 1 || b.config.Cluster == id.Cluster || len(id.BootstrapServers) != 1 {
		return false
	}
	hasPeer, _ := b.rivals.state()
	hadPeers := hasPeer || b.config.SavedAddresses != nil
	return id.BootstrapServers[0].Incarnation == id.Incarnation && !hadPeers
}

// Rivals describes the server's rivals and the next step, or returns "" if it has none.
func (b *Bootstrapper) Rivals() string {
	rivals := b.rivals.names()
	if len(rivals) == 0 || !b.startedAlone() {
		return ""
	}
	return fmt.Sprintf("once started alone or was restored, so it has its own cluster, but --join leads to another at %s; "+
		"keep the cluster that has your data, and restart the servers of the others together, each with a new, empty --data-dir; "+
		"if they are gone for good, restart this server; or pass --expect 1 to serve alone",
		strings.Join(rivals, ", "))
}

// AwaitNoRivals returns when the server may serve the cluster in its data directory, which is after it
// has had no rival for quiet. A server that can have rivals searches for them meanwhile, and for at
// least formDelayElections.
func (b *Bootstrapper) AwaitNoRivals(ctx context.Context, quiet time.Duration) error {
	for quietSince := time.Now(); ; {
		if rivals := b.Rivals(); rivals != "" {
			b.warn(b.address, "not serving beside another cluster", "cause", "this server "+rivals)
			quietSince = time.Now()
		}
		elapsed := time.Since(quietSince)
		searched := b.probedAll.Load() && elapsed >= formDelayElections*b.config.ElectionTimeout
		if elapsed >= quiet && (searched || !b.startedAlone()) {
			b.rivals.beginServing()
			return nil
		}
		wait := helloIntervalForming
		if elapsed < quiet {
			wait = min(wait, quiet-elapsed)
		}
		if !ctxtime.Wait(ctx, wait) {
			return context.Cause(ctx)
		}
	}
}

// aloneSince returns the value of [hello.AloneSince] for this server.
func (b *Bootstrapper) aloneSince() int64 {
	_, since := b.rivals.state()
	if since.IsZero() || !b.startedAlone() {
		return 0
	}
	return since.UnixMilli()
}

// yieldsTo reports whether this server and a rival both serve alone, and the rival began first. Both
// compare the same values, so exactly one of them yields, however wrong their clocks are.
func (b *Bootstrapper) yieldsTo(o observation) bool {
	own, other := b.aloneSince(), o.hello.AloneSince
	if !o.inJoin || own == 0 || other == 0 {
		return false
	}
	return cmp.Or(cmp.Compare(other, own), cmp.Compare(o.hello.Cluster, b.cluster())) < 0
}
