package protoactor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/asynkron/gofun/set"
	"github.com/asynkron/protoactor-go/cluster"
	"github.com/asynkron/protoactor-go/remote"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// memberIDLabel is the label that holds a member's ID in the topology.
const memberIDLabel = "protoactor.id"

// A member that has left gracefully stays in the topology until it closes its connection, within
// these limits, or until LeaveTimeout if that is longer. Its removal discards the messages in flight
// to it, such as the responses to its last requests and deliveries.
const (
	departureDelayMin = 500 * time.Millisecond
	departureDelayMax = 10 * time.Second
)

// topology publishes berth's members to a cluster's MemberList.
type topology struct {
	cluster      *cluster.Cluster
	lookup       *lookup
	leaveTimeout time.Duration // how long a member that has left may need for its deliveries
	published    chan struct{} // closed after the first list from berth

	mu        sync.Mutex
	members   []lookupclient.MemberInfo
	index     uint64 // the log index that members describes
	departing map[placement.Incarnation]lookupclient.MemberInfo
	listed    map[string]lookupclient.MemberInfo // the other members in the topology, by address
	hasSelf   bool
}

func newTopology(c *cluster.Cluster, l *lookup, leaveTimeout time.Duration) *topology {
	return &topology{
		cluster: c, lookup: l, leaveTimeout: leaveTimeout,
		published: make(chan struct{}), departing: map[placement.Incarnation]lookupclient.MemberInfo{},
	}
}

// filter selects the cluster's members. Every member hosts the cluster's topics.
func (t *topology) filter() lookupclient.MemberFilter {
	return lookupclient.MemberFilter{Kind: encodeKind(t.cluster.Config.Name, cluster.TopicActorKind)}
}

// follow publishes each change until ctx is done or the watch fails permanently.
func (t *topology) follow(ctx context.Context, client *lookupclient.Client) error {
	first := true
	for u, err := range client.WatchMembers(ctx, t.filter()) {
		if err != nil {
			return err
		}
		t.update(func() {
			for _, m := range u.Ended {
				if m.State == placement.MemberLeft {
					t.departing[m.Incarnation] = m
					go t.awaitDeparture(ctx, m, t.listed[m.Address].State == placement.MemberBlocked)
				}
			}
			t.members, t.index = u.Members, u.Position.Index
		})
		if first {
			first = false
			close(t.published)
		}
	}
	return nil
}

// awaitDeparture removes a member that has left. The process of a blocked one keeps its connection.
// Another identity lookup than berth's moves the grains only after the removal, so it cannot wait.
func (t *topology) awaitDeparture(ctx context.Context, m lookupclient.MemberInfo, blocked bool) {
	time.Sleep(departureDelayMin)
	if disconnected := t.lookup.peers.disconnection(m.Address); disconnected != nil && !blocked && t.lookup.isSetUp {
		select {
		case <-disconnected:
		case <-time.After(max(departureDelayMax, t.leaveTimeout) - departureDelayMin):
		case <-ctx.Done():
		}
	}
	if !t.cluster.ActorSystem.IsStopped() {
		t.update(func() { delete(t.departing, m.Incarnation) })
	}
}

// addSelf lists this process, whether or not berth reports it.
func (t *topology) addSelf() { t.update(func() { t.hasSelf = true }) }

// hosts reports whether a member is known to host a kind, by its name in berth.
func (t *topology) hosts(kind string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.members, func(m lookupclient.MemberInfo) bool { return slices.Contains(m.Kinds, kind) })
}

// departed reports whether the member that had an address at a log index is no longer in the topology.
func (t *topology) departed(address string, index uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, listed := t.listed[address]
	return !listed && index <= t.index && address != t.cluster.ActorSystem.Address()
}

// update applies a change, and publishes the newest incarnation at each address.
func (t *topology) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	newest := map[string]lookupclient.MemberInfo{}
	for _, m := range slices.AppendSeq(slices.Clone(t.members), maps.Values(t.departing)) {
		if m.Incarnation > newest[m.Address].Incarnation {
			newest[m.Address] = m
		}
	}
	var list cluster.Members
	if system := t.cluster.ActorSystem; t.hasSelf {
		delete(newest, system.Address())
		list = append(list, newMember(system.ID, system.Address(), t.cluster.GetClusterKinds()))
	}
	for _, m := range newest {
		list = append(list, newMember(cmp.Or(m.Labels[memberIDLabel], string(m.Name)), m.Address, t.decodeKinds(m.Kinds)))
	}
	blockList := t.cluster.Remote.BlockList()
	unblock(blockList, list)
	t.cluster.MemberList.UpdateClusterTopology(list)
	for unblock(blockList, list) { // gossip has changed the block list at the same moment
		t.cluster.MemberList.UpdateClusterTopology(list)
	}
	for address := range t.listed {
		if _, ok := newest[address]; !ok {
			t.lookup.peers.end(address, t.index)
		}
	}
	t.listed = newest
}

// unblock takes members off the block list, and reports whether any was on it.
//
// protoactor-go blocks an ID forever once it has left the topology. But a member that joins again
// must keep its ID, which its gossip and broadcasts use. The list has no method for this, so unblock
// overwrites its set, which protoactor-go itself reads without a lock. That replaces one pointer and
// changes no map, so a reader sees the old set or the new one.
//
// A concurrent Block may put back a copy of the old set. The caller must repeat the call until it
// returns false.
func unblock(list *remote.BlockList, members cluster.Members) (found bool) {
	blocked, ok := list.BlockedMembers().(*set.ImmutableSet[string])
	for _, m := range members {
		if ok && blocked.Contains(m.Id) {
			*blocked, found = *blocked.Remove(m.Id), true
		}
	}
	if found {
		list.Block() // takes the lock, so that the next call sees any such copy
	}
	return found
}

// decodeKinds reverses encodeKind. A hashed name stays as it is, unless this process has the kind.
func (t *topology) decodeKinds(encoded []string) []string {
	name := t.cluster.Config.Name
	known := map[string]string{t.filter().Kind: cluster.TopicActorKind}
	for kind := range t.cluster.Config.Kinds {
		known[encodeKind(name, kind)] = kind
	}
	var kinds []string
	for _, kind := range encoded {
		kinds = append(kinds, cmp.Or(known[kind], strings.TrimPrefix(kind, name+".")))
	}
	return kinds
}

// newMember keeps the brackets of an IPv6 host, because Member.Address does not add them.
func newMember(id, address string, kinds []string) *cluster.Member {
	m := &cluster.Member{Id: id, Host: address, Kinds: kinds}
	if host, portText, hasPort := strings.CutLast(address, ":"); hasPort {
		port, _ := strconv.ParseUint(portText, 10, 16) // berth rejects an invalid port
		m.Host, m.Port = host, int32(port)
	}
	return m
}
