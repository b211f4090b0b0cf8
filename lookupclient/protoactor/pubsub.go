package protoactor

import (
	"errors"
	"fmt"
	"sync"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// deliveryActor delivers a topic's messages to the subscribers on one member. protoactor-go's own
// actor sends them once, so a grain that is just stopping would miss them. This one calls grains
// with Cluster.Request, which reaches their next activation, and leaves PIDs to that actor.
type deliveryActor struct {
	cluster *cluster.Cluster
	toPIDs  actor.Actor
}

// replaceDelivery replaces the member's delivery actor. No topic knows the member yet.
func replaceDelivery(c *cluster.Cluster) error {
	system := c.ActorSystem
	err := system.Root.StopFuture(system.NewLocalPID(cluster.PubSubDeliveryName)).Wait()
	if err == nil {
		_, err = system.Root.SpawnNamed(actor.PropsFromProducer(func() actor.Actor {
			return &deliveryActor{c, cluster.NewPubSubMemberDeliveryActor(c.Config.PubSubConfig.SubscriberTimeout, c.Logger())}
		}), cluster.PubSubDeliveryName)
	}
	if err != nil {
		return fmt.Errorf("replace the pub-sub delivery actor: %w", err)
	}
	return nil
}

// Receive returns when all subscribers have responded, which keeps the batches in order.
func (d *deliveryActor) Receive(ctx actor.Context) {
	request, ok := ctx.Message().(*cluster.DeliverBatchRequest)
	if !ok {
		return
	}
	subscribers := request.Subscribers.GetSubscribers()
	batch := &cluster.PubSubAutoRespondBatch{Envelopes: request.PubSubBatch.Envelopes}
	timeout := cluster.WithTimeout(d.cluster.Config.PubSubConfig.SubscriberTimeout)
	errs := make([]error, len(subscribers))
	var deliveries sync.WaitGroup
	request.Subscribers = &cluster.Subscribers{}
	for i, s := range subscribers {
		if ci := s.GetClusterIdentity(); ci != nil {
			deliveries.Go(func() { _, errs[i] = d.cluster.Request(ci.Identity, ci.Kind, batch, timeout) })
		} else {
			request.Subscribers.Subscribers = append(request.Subscribers.Subscribers, s)
		}
	}
	d.toPIDs.Receive(ctx)
	deliveries.Wait()
	if err := errors.Join(errs...); err != nil {
		d.cluster.Logger().Error("pub-sub messages did not reach all grains", "topic", request.Topic, "error", fmt.Sprintf("%.500s", err))
	}
}
