package protoactor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"github.com/asynkron/protoactor-go/extensions"
	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// queuedBatchesMax is how many batches of a topic may wait. After that, the topic waits.
	queuedBatchesMax = 1024
	// concurrentWakes is how many subscribers of a topic are resolved concurrently.
	concurrentWakes = 512
	// topicHandover is how long a topic that stops waits for its deliveries, so that those of its
	// successor do not overtake them. It is short, because a subscriber may be calling the topic.
	topicHandover = time.Second
)

// fanout sends the batches of one topic to the members of its subscribed grains. protoactor-go's
// topic would place those grains one by one, while its publishers wait.
//
// Invariant: before a subscriber's batches go to another member, the previous member has finished
// the earlier ones. That keeps them in order when a grain moves.
type fanout struct {
	lookup   *lookup
	topology *topology
	work     *workCounter // the member's queued steps

	slots chan struct{} // has an element for each queued step
	last  chan struct{} // closed when the last step has finished; owned by the topic's goroutine

	// Owned by the step that is running.
	routes    map[subscriber]string // the address to which its last batch went
	unflushed map[string]uint64     // from an address to the log index of its last batch
}

type subscriber struct{ kind, identity string }

func newFanout(l *lookup, t *topology, work *workCounter) *fanout {
	return &fanout{lookup: l, topology: t, work: work, slots: make(chan struct{}, queuedBatchesMax), unflushed: map[string]uint64{}}
}

// receive handles a message and returns true, if it is a batch for protoactor-go's own topic actor.
func (f *fanout) receive(ctx actor.ReceiverContext, message any, sender *actor.PID) bool {
	batch, isBatch := message.(*cluster.PubSubBatch)
	topic, isTopic := ctx.Actor().(*cluster.TopicActor)
	full, isFull := ctx.(actor.Context)
	if !isBatch || !isTopic || !isFull {
		return false
	}
	topic.Receive(&batchContext{full, f, batch, sender})
	return true
}

// enqueue runs a step after the earlier ones.
func (f *fanout) enqueue(step func()) {
	if !f.work.begin() {
		return // the member has shut down
	}
	f.slots <- struct{}{}
	previous, done := f.last, make(chan struct{})
	f.last = done
	go func() {
		defer f.work.end()
		if previous != nil {
			<-previous
		}
		step()
		close(done)
		<-f.slots
	}()
}

// finish is called when the topic has stopped. Deliveries that outlast it continue.
func (f *fanout) finish() {
	if f.last == nil {
		return
	}
	f.enqueue(func() { f.flush(f.unflushed) })
	select {
	case <-f.last:
	case <-time.After(topicHandover):
	}
}

// send splits a request by the members that host its subscribers.
func (f *fanout) send(request *cluster.DeliverBatchRequest) {
	subscribers := request.Subscribers.GetSubscribers()
	owners, errs := f.resolve(subscribers)
	logUndelivered(f.lookup.cluster, request.Topic, errs)

	routes := make(map[subscriber]string, len(subscribers))
	groups, vacated := map[string][]*cluster.SubscriberIdentity{}, map[string]uint64{}
	for i, s := range subscribers {
		key, address := subscriber{s.GetClusterIdentity().GetKind(), s.GetClusterIdentity().GetIdentity()}, owners[i].Address
		previous := f.routes[key]
		if errs[i] != nil {
			routes[key] = previous
			continue
		}
		if index, ok := f.unflushed[previous]; ok && previous != address {
			vacated[previous] = index
		}
		routes[key], groups[address] = address, append(groups[address], s)
	}
	f.routes = routes
	f.flush(vacated)
	for i, p := range owners {
		if errs[i] == nil {
			f.unflushed[p.Address] = max(f.unflushed[p.Address], p.Index)
		}
	}
	for address, group := range groups {
		f.lookup.cluster.ActorSystem.Root.Send(actor.NewPID(address, cluster.PubSubDeliveryName),
			&cluster.DeliverBatchRequest{
				Subscribers: &cluster.Subscribers{Subscribers: group},
				PubSubBatch: request.PubSubBatch,
				Topic:       request.Topic,
			})
	}
}

// resolve returns a placement or an error for each subscriber.
func (f *fanout) resolve(subscribers []*cluster.SubscriberIdentity) ([]lookupclient.Placement, []error) {
	owners, errs := make([]lookupclient.Placement, len(subscribers)), make([]error, len(subscribers))
	resolve := func(i int, id placement.Identity) {
		ctx, cancel := context.WithTimeout(context.Background(), f.lookup.cluster.Config.PubSubConfig.SubscriberTimeout)
		defer cancel()
		owners[i], errs[i] = f.lookup.resolve(ctx, id)
		if errs[i] != nil {
			errs[i] = fmt.Errorf("resolve %v: %w", id, errs[i])
		}
	}
	var wakes errgroup.Group
	wakes.SetLimit(concurrentWakes)
	kindErrs := map[string]error{} // not nil for a kind without members
	for i, s := range subscribers {
		id := f.lookup.encode(s.GetClusterIdentity().GetIdentity(), s.GetClusterIdentity().GetKind())
		kindErr, seen := kindErrs[id.Kind]
		if !seen && !f.topology.hosts(id.Kind) { // one call finds out whether the topology is behind
			resolve(i, id)
			if errors.Is(errs[i], lookupclient.ErrNoMember) {
				kindErr = errs[i]
			}
		} else if errs[i] = kindErr; kindErr == nil {
			wakes.Go(func() error { resolve(i, id); return nil })
		}
		kindErrs[id.Kind] = kindErr
	}
	_ = wakes.Wait() // the errors are in errs
	return owners, errs
}

// flush waits for the deliveries on some members, which are given like f.unflushed. A member that
// shuts down takes up to LeaveTimeout to release its grains, and as long again for its deliveries. One
// delivery may wait for a subscriber's successor, and the next ones then for the same time again.
func (f *fanout) flush(members map[string]uint64) {
	deadline := time.Now().Add(2 * max(f.topology.leaveTimeout, f.lookup.cluster.Config.PubSubConfig.SubscriberTimeout))
	var flushes sync.WaitGroup
	for address, index := range members {
		delete(f.unflushed, address)
		if !f.topology.departed(address, index) {
			flushes.Go(func() { flushDelivery(f.lookup, address, index, deadline) })
		}
	}
	flushes.Wait()
}

// batchContext is the context in which a topic actor handles a batch. The actor keeps its
// subscribers private, so this context shows it a cluster in which all grains have one address, and
// takes the request that the actor sends there.
type batchContext struct {
	actor.Context
	fanout *fanout
	batch  *cluster.PubSubBatch
	sender *actor.PID
}

func (c *batchContext) Message() any                    { return c.batch }
func (c *batchContext) ActorSystem() *actor.ActorSystem { return unresolvedSystem }

func (c *batchContext) Respond(response any) {
	if c.sender != nil {
		c.Context.Send(c.sender, response)
	}
}

func (c *batchContext) Send(pid *actor.PID, message any) {
	if request, ok := message.(*cluster.DeliverBatchRequest); ok && pid.Address == unresolvedPID.Address {
		c.fanout.enqueue(func() { c.fanout.send(request) })
		return
	}
	c.Context.Send(pid, message)
}

// unresolvedSystem has a cluster whose Get returns unresolvedPID, and nothing else.
var unresolvedSystem = func() *actor.ActorSystem {
	system := &actor.ActorSystem{Extensions: extensions.NewExtensions()}
	system.Extensions.Register(&cluster.Cluster{IdentityLookup: unresolvedLookup{}})
	return system
}()

var unresolvedPID = actor.NewPID("unresolved", "")

type unresolvedLookup struct{ cluster.IdentityLookup }

func (unresolvedLookup) Get(*cluster.ClusterIdentity) *actor.PID { return unresolvedPID }
