package bootstrap

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/berth/berth/raftnode/internal/port"
)

const (
	// observationTTL is how long an observation counts as recent.
	observationTTL = 2 * time.Second
	// peersMax limits the names in a peerTable, all of which are dialed periodically. It exceeds
	// the size of any cluster plus its joining servers, yet costs little if a peer invents names.
	peersMax = 64
)

// peerTable records the servers that this server has exchanged handshakes with, in any cluster.
type peerTable struct {
	mu            sync.Mutex
	observations  map[string]observation  // by server name
	lastAddress   map[string]string       // by server name
	heardOwn      time.Time               // last hello from this server's cluster; zero if none
	failures      map[string]probeFailure // by address
	joinEndpoints map[string][]string     // by --join address
}

// observation is the result of one handshake with a server.
type observation struct {
	handshake port.Greeting
	hello     hello
	at        time.Time
	inJoin    bool // the server is, or recently was, at a --join address
}

// newPeerTable returns a table that starts with the given addresses, by server name.
func newPeerTable(addresses map[string]string) *peerTable {
	t := &peerTable{
		observations:  map[string]observation{},
		lastAddress:   map[string]string{},
		failures:      map[string]probeFailure{},
		joinEndpoints: map[string][]string{},
	}
	maps.Copy(t.lastAddress, addresses)
	return t
}

// record adds an observation. cluster is the ID of this server's cluster, and inCluster reports
// whether a server belongs to it.
func (t *peerTable) record(o observation, cluster string, inCluster func(server string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := &o.handshake
	if o.hello.Cluster != "" && o.hello.Cluster == cluster {
		t.heardOwn = o.at
	}
	t.evictLocked(g.Server, inCluster)
	if len(g.Hello) > 0 {
		if old := t.observations[g.Server]; old.handshake.Incarnation == g.Incarnation {
			o.inJoin = o.inJoin || old.inJoin
		}
		t.observations[g.Server] = o
	}
	if g.Address != "" && (cluster == "" || g.Cluster == cluster) {
		t.lastAddress[g.Server] = g.Address
	}
}

// evictLocked drops expired observations and frees a slot for server. It evicts a server of this
// cluster only as a last resort. That is safe, because the replicated state, or the server itself,
// provides the address again.
func (t *peerTable) evictLocked(server string, inCluster func(string) bool) {
	for name, o := range t.observations {
		if time.Since(o.at) >= observationTTL {
			delete(t.observations, name)
		}
	}
	if _, ok := t.observations[server]; !ok && len(t.observations) >= peersMax {
		delete(t.observations, pickVictim(maps.Keys(t.observations), inCluster))
	}
	if _, ok := t.lastAddress[server]; !ok && len(t.lastAddress) >= peersMax {
		delete(t.lastAddress, pickVictim(maps.Keys(t.lastAddress), inCluster))
	}
}

// pickVictim returns a name that is not in the cluster, or any name if all are.
func pickVictim(names iter.Seq[string], inCluster func(string) bool) (name string) {
	for name = range names {
		if !inCluster(name) {
			break
		}
	}
	return name
}

// recent returns the observations that have not expired, sorted by server name.
func (t *peerTable) recent() []observation {
	t.mu.Lock()
	defer t.mu.Unlock()
	var list []observation
	for _, o := range t.observations {
		if time.Since(o.at) < observationTTL {
			list = append(list, o)
		}
	}
	slices.SortFunc(list, func(a, b observation) int { return strings.Compare(a.handshake.Server, b.handshake.Server) })
	return list
}

// indirectAddresses returns the addresses of the forming servers that peers have reported.
func (t *peerTable) indirectAddresses() (addresses []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.observations {
		for _, f := range o.hello.Forming[:min(len(o.hello.Forming), BootstrapServersMax)] {
			addresses = append(addresses, f.Address)
		}
	}
	return addresses
}

// addresses returns the last known address of each server, by name.
func (t *peerTable) addresses() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.lastAddress)
}

// address returns the last known address of a server, or "".
func (t *peerTable) address(server string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lastAddress[server]
}

// heardSince reports whether a hello from this server's cluster has arrived after the given time.
func (t *peerTable) heardSince(since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.heardOwn.After(since)
}

// setJoinEndpoints records what a --join address stands for.
func (t *peerTable) setJoinEndpoints(address string, endpoints []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joinEndpoints[address] = endpoints
}

// joinCount returns the number of endpoints that the --join addresses stand for.
func (t *peerTable) joinCount(join []string) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, address := range join {
		n += max(1, len(t.joinEndpoints[address]))
	}
	return n
}

// probeFailure is the result of the last probe of an address, if that failed.
type probeFailure struct {
	address string
	inJoin  bool // otherwise a peer advertised it
	err     error
	at      time.Time
}

// failureTTL is how long a failure outlasts the probing of its address. It spans two rounds of hellos.
const failureTTL = 2 * (helloInterval + helloTimeout)

// recordProbe records the result of probing an address.
func (t *peerTable) recordProbe(address string, inJoin bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.failures, func(a string, f probeFailure) bool { return a == address || time.Since(f.at) > failureTTL })
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = syscall.ECONNREFUSED // without the address
	}
	if err != nil {
		t.failures[address] = probeFailure{address, inJoin, err, time.Now()}
	}
}

// probeFailures returns the failures, sorted by address.
func (t *peerTable) probeFailures() []probeFailure {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Values(t.failures), func(a, b probeFailure) int { return strings.Compare(a.address, b.address) })
}
