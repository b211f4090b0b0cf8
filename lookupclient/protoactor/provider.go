package protoactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/cluster"

	"github.com/berth/berth/lookupclient"
)

// provider is a [cluster.ClusterProvider]. It owns the connection to berth and the membership.
type provider struct {
	config Config
	lookup *lookup
	ctx    context.Context // canceled when the shutdown begins
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	// Set at the start.
	cluster  *cluster.Cluster
	isMember bool
	topology *topology

	fanouts  workCounter // the queued batches of this member's topics
	failure  sync.Once
	leaveErr error // valid once the tasks have finished
	closing  sync.Once
	closed   chan struct{}
}

const (
	// stopPollInterval is how often the provider checks whether the actor system has stopped.
	stopPollInterval = 100 * time.Millisecond
	// closeDelay is how long after the leave the provider closes by itself. It exceeds the sleep in
	// Cluster.Shutdown.
	closeDelay = 3 * time.Second
	// declareDelay is how long a member that has lost its lease waits for its grains to stop, before
	// it frees their identities. They may be waiting for calls to those identities.
	declareDelay = time.Second
)

func newProvider(config Config) *provider {
	p := &provider{config: config, closed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.lookup = &lookup{onShutdown: func() { p.close(true) }}
	return p
}

// StartMember publishes the topology, and then joins berth. The order matters, because a topic
// that starts on this member drops the subscribers that are outside the topology.
func (p *provider) StartMember(c *cluster.Cluster) error {
	if err := replaceGossip(c); err != nil {
		return err
	}
	return p.start(c, true)
}

// StartClient publishes the topology.
func (p *provider) StartClient(c *cluster.Cluster) error { return p.start(c, false) }

func (p *provider) start(c *cluster.Cluster, isMember bool) error {
	p.cluster, p.isMember, p.topology = c, isMember, newTopology(c, p.lookup, p.config.LeaveTimeout)
	p.lookup.attach(c)
	ctx, cancel := context.WithTimeout(p.ctx, p.config.StartTimeout)
	defer cancel()
	err := p.connect(ctx)
	if err == nil && isMember {
		err = p.startHosting(ctx)
	}
	if err != nil {
		_ = p.Shutdown(false)
		return fmt.Errorf("start cluster %q on berth: %w", c.Config.Name, err)
	}
	go p.awaitSystemStop()
	return nil
}

// connect opens the client, and waits for the first topology.
func (p *provider) connect(ctx context.Context) error {
	if err := p.config.validate(); err != nil {
		return err
	}
	if p.lookup.hasContext.Load() && !p.lookup.isSetUp {
		return fmt.Errorf("the identity lookup of WithBerth was replaced by %T, but requests still use it", p.cluster.IdentityLookup)
	}
	config := p.config.Client
	config.Logger = cmp.Or(config.Logger, p.cluster.Logger())
	client, err := lookupclient.Open(config)
	if err != nil {
		return err
	}
	p.lookup.client.Store(client)
	// Unlike a watch, this call reports why the servers are unavailable.
	if _, err := client.Members(ctx, p.topology.filter()); err != nil {
		return err
	}
	p.tasks.Go(func() { p.fail(p.topology.follow(p.ctx, client)) })
	select {
	case <-p.topology.published:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("watch the members: %w", context.Cause(ctx))
	}
}

// startHosting joins berth for the first time.
func (p *provider) startHosting(ctx context.Context) error {
	c, config := p.cluster, p.config.Member
	config.Address, config.NoRejoin = c.ActorSystem.Address(), true
	// berth would replace a wildcard, but the actor system accepts only PIDs with its own address.
	if a, err := netip.ParseAddrPort(config.Address); err == nil && a.Addr().IsUnspecified() {
		return fmt.Errorf("other processes cannot dial the address %s: listen on one IP address, or set remote.WithAdvertisedHost", a)
	}
	config.Name = cmp.Or(config.Name, memberName(config.Address))
	config.Kinds = newSupervisor(c, p.config.StopTimeout, func() *fanout { return newFanout(p.lookup, p.topology, &p.fanouts) }).kinds()
	if p.lookup.isSetUp {
		if err := replaceDelivery(p.lookup); err != nil {
			return err
		}
	}
	p.topology.addSelf()
	m, err := p.join(ctx, config)
	if err == nil {
		p.tasks.Go(func() { p.fail(p.host(m, config)) })
	}
	return err
}

// membership is one incarnation of the member.
type membership struct {
	*lookupclient.Member
	lost chan struct{} // closed when the lease is lost, whereas Done waits for all grains
}

// join joins berth.
func (p *provider) join(ctx context.Context, config lookupclient.MemberConfig) (membership, error) {
	labels := map[string]string{}
	maps.Copy(labels, config.Labels)
	labels[memberIDLabel], config.Labels = p.cluster.ActorSystem.ID, labels
	lost, notify := make(chan struct{}), config.OnLeaseLost
	signal := sync.OnceFunc(func() { close(lost) })
	config.OnLeaseLost = func() {
		signal()
		if notify != nil {
			notify()
		}
	}
	member, err := p.lookup.client.Load().Join(ctx, config)
	return membership{member, lost}, err
}

// host keeps the process a member until the shutdown, and then leaves.
//
// After a lost lease it joins again with a new Member. A Member that rejoins by itself activates an
// identity only after the previous grain has stopped, which may be waiting for that activation.
func (p *provider) host(m membership, config lookupclient.MemberConfig) error {
	for {
		select {
		case <-p.ctx.Done():
			p.leave(m.Member)
			return nil
		case <-m.lost:
		case <-m.Done():
		}
		if err := m.Err(); !errors.Is(err, lookupclient.ErrLeaseLost) {
			return err
		}
		p.cluster.Logger().Warn("berth lease was lost: all grains stop, and the member joins again", "member", config.Name)
		previous := m
		p.tasks.Go(func() { <-previous.Done() })
		next, err := p.join(p.ctx, config)
		if err != nil {
			return err
		}
		m = next
		p.tasks.Go(func() { p.release(previous, next) })
	}
}

// release frees the identities of an incarnation that has lost its lease. The servers are free to do
// that at any time from then on, but after their own outage they wait for a whole lease.
func (p *provider) release(previous, current membership) {
	select {
	case <-previous.Done():
	case <-time.After(declareDelay):
	}
	_ = current.DeclareStopped(p.ctx, previous.State().Previous) // otherwise the incarnation expires
}

func (p *provider) leave(member *lookupclient.Member) {
	ctx, cancel := context.WithTimeout(context.Background(), p.config.LeaveTimeout)
	defer cancel()
	p.leaveErr = member.Leave(ctx)
	if p.leaveErr != nil { // Cluster.Shutdown discards the error
		p.cluster.Logger().Warn("member did not leave berth gracefully", "error", p.leaveErr)
	}
	member.Close()
}

// fail reports an error that the provider cannot recover from. It ignores nil.
func (p *provider) fail(err error) {
	if err == nil || p.ctx.Err() != nil {
		return
	}
	p.failure.Do(func() {
		p.cluster.Logger().Error("this process can no longer use berth, and must be restarted", "error", err)
		if p.config.OnFailure != nil {
			go p.config.OnFailure(err)
		}
	})
}

// awaitSystemStop shuts the provider down when the actor system has stopped. Cluster.Shutdown(false)
// does not call the provider, whose lease would keep the grains unreachable while the process lives.
func (p *provider) awaitSystemStop() {
	ticker := time.NewTicker(stopPollInterval)
	defer ticker.Stop()
	for p.ctx.Err() == nil && !p.cluster.ActorSystem.IsStopped() {
		<-ticker.C
	}
	p.stopHosting()
	select {
	case <-p.closed:
	case <-time.After(closeDelay):
		p.close(true)
	}
}

// Shutdown stops and releases all grains, and leaves berth. Every call waits for that.
//
// A member that shuts down gracefully keeps its connection to berth for now, because its requests
// and deliveries wait for the successors of its grains. See [lookup.Shutdown].
func (p *provider) Shutdown(graceful bool) error {
	p.stopHosting()
	if !graceful || !p.isMember {
		p.close(false)
	}
	return p.leaveErr
}

func (p *provider) stopHosting() {
	p.cancel()
	p.tasks.Wait()
}

// close closes the connection to berth. With drain, a member first finishes its deliveries, and then
// the application's requests.
func (p *provider) close(drain bool) {
	p.stopHosting()
	p.closing.Do(func() {
		defer close(p.closed)
		client := p.lookup.client.Load()
		if client == nil {
			return
		}
		if drain && p.isMember {
			deadline := time.Now().Add(p.config.LeaveTimeout)
			p.fanouts.drain(deadline)
			flushDelivery(p.lookup, p.cluster.ActorSystem.Address(), 0, deadline)
			p.lookup.requests.drain(time.Now().Add(p.cluster.Config.RequestTimeoutTime))
		}
		_ = client.Close()
	})
}
