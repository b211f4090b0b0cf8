package protoactor

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/cluster"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// memberIDLabel is the label that holds a member's ID in the topology.
const memberIDLabel = "protoactor.id"

// departureDelay is how long a member stays in the topology after it has left gracefully. Its
// removal closes the connection to it and discards the messages that wait there, whereas the member
// itself answers them with dead letters, which callers repeat. It does so for two seconds.
const departureDelay = 500 * time.Millisecond

// topology publishes berth's members to a cluster's MemberList.
type topology struct {
	cluster   *cluster.Cluster
	published chan struct{} // closed after the first list from berth

	mu      sync.Mutex
	members []lookupclient.MemberInfo
	selfID  string // empty for a client
}

func newTopology(c *cluster.Cluster) *topology {
	return &topology{cluster: c, published: make(chan struct{})}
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
		if !first && len(u.Joined)+len(u.Ended) == 0 {
			continue // an update would remove a member that gossip reports as left, but still drains
		}
		if slices.ContainsFunc(u.Ended, func(m lookupclient.MemberInfo) bool { return m.State == placement.MemberLeft }) {
			select {
			case <-time.After(departureDelay):
			case <-ctx.Done():
				return nil
			}
		}
		t.update(func() { t.members = u.Members })
		if first {
			first = false
			close(t.published)
		}
	}
	return nil
}

// setSelf lists this process under id, whether or not berth has reported it yet.
func (t *topology) setSelf(id string) { t.update(func() { t.selfID = id }) }

// update applies a change, and publishes the newest incarnation at each address.
func (t *topology) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	newest := map[string]lookupclient.MemberInfo{}
	for _, m := range t.members {
		if m.Incarnation > newest[m.Address].Incarnation {
			newest[m.Address] = m
		}
	}
	var list cluster.Members
	if t.selfID != "" {
		address := t.cluster.ActorSystem.Address()
		delete(newest, address)
		list = append(list, newMember(t.selfID, address, t.cluster.GetClusterKinds()))
	}
	for _, m := range newest {
		list = append(list, newMember(cmp.Or(m.Labels[memberIDLabel], string(m.Name)), m.Address, t.decodeKinds(m.Kinds)))
	}
	t.cluster.MemberList.UpdateClusterTopology(list)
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
	if i := strings.LastIndexByte(address, ':'); i >= 0 {
		port, _ := strconv.ParseUint(address[i+1:], 10, 16) // berth rejects an invalid port
		m.Host, m.Port = address[:i], int32(port)
	}
	return m
}
