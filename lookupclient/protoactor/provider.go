package protoactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/cluster"

	"github.com/berth/berth/lookupclient"
)

// provider is a [cluster.ClusterProvider]. It owns the connection to berth and the membership.
type provider struct {
	config Config
	client atomic.Pointer[lookupclient.Client]
	ctx    context.Context // canceled when the shutdown begins
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	// Set at the start.
	cluster  *cluster.Cluster
	isMember bool
	topology *topology

	failure  sync.Once
	shutdown sync.Once
	leaveErr error // valid once the tasks have finished
}

// stopPollInterval is how often the provider checks whether the actor system has stopped.
const stopPollInterval = 100 * time.Millisecond

// StartMember publishes the topology, and then joins berth. The order matters, because a topic
// that starts on this member drops the subscribers that are outside the topology.
func (p *provider) StartMember(c *cluster.Cluster) error { return p.start(c, true) }

// StartClient publishes the topology.
func (p *provider) StartClient(c *cluster.Cluster) error { return p.start(c, false) }

func (p *provider) start(c *cluster.Cluster, isMember bool) error {
	p.cluster, p.isMember, p.topology = c, isMember, newTopology(c)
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
	config := p.config.Client
	config.Logger = cmp.Or(config.Logger, p.cluster.Logger())
	client, err := lookupclient.Open(config)
	if err != nil {
		return err
	}
	p.client.Store(client)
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
	config.Kinds = newSupervisor(c, p.config.StopTimeout).kinds()
	if err := replaceDelivery(c); err != nil {
		return err
	}
	member, err := p.join(ctx, config, c.ActorSystem.ID)
	if err == nil {
		p.tasks.Go(func() { p.fail(p.host(member, config)) })
	}
	return err
}

// join joins berth as the member of the topology with that ID.
func (p *provider) join(ctx context.Context, config lookupclient.MemberConfig, id string) (*lookupclient.Member, error) {
	labels := map[string]string{}
	maps.Copy(labels, config.Labels)
	labels[memberIDLabel], config.Labels = id, labels
	p.topology.setSelf(id)
	return p.client.Load().Join(ctx, config)
}

// host keeps the process a member until the shutdown, and then leaves.
//
// protoactor-go blocks an ID forever once it has left the topology. So after a lost lease the
// provider joins under a new ID, instead of letting the member rejoin by itself.
func (p *provider) host(member *lookupclient.Member, config lookupclient.MemberConfig) error {
	for joins := 2; ; joins++ {
		select {
		case <-p.ctx.Done():
			p.leave(member)
			return nil
		case <-member.Done():
		}
		if err := member.Err(); !errors.Is(err, lookupclient.ErrLeaseLost) {
			return err
		}
		p.cluster.Logger().Warn("berth lease was lost: all grains have stopped, and the member joins again", "member", config.Name)
		next, err := p.join(p.ctx, config, fmt.Sprintf("%s-%d", p.cluster.ActorSystem.ID, joins))
		if err != nil {
			return err
		}
		previous := member.State().Previous
		member = next
		// If this fails, the previous incarnation's identities become free when it expires.
		p.tasks.Go(func() { _ = next.DeclareStopped(p.ctx, previous) })
	}
}

func (p *provider) leave(member *lookupclient.Member) {
	ctx, cancel := context.WithTimeout(context.Background(), p.config.LeaveTimeout)
	defer cancel()
	if p.leaveErr = member.Leave(ctx); p.leaveErr != nil { // Cluster.Shutdown discards the error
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
	_ = p.Shutdown(false)
}

// Shutdown stops and releases all grains, leaves berth and closes the connection. Every call waits
// for that.
func (p *provider) Shutdown(bool) error {
	p.shutdown.Do(func() {
		p.cancel()
		p.tasks.Wait()
		if client := p.client.Load(); client != nil {
			_ = client.Close()
		}
	})
	return p.leaveErr
}
