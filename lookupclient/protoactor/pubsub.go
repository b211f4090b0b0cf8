package protoactor

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// deliveryActor delivers a topic's messages to the subscribers on one member. protoactor-go's own
// actor sends them once, so a grain that is just stopping would miss them. This one follows a grain
// to its next activation, and leaves PIDs to that actor.
type deliveryActor struct {
	lookup *lookup
	toPIDs actor.Actor
}

// replaceDelivery replaces the member's delivery actor. No topic knows the member yet.
func replaceDelivery(l *lookup) error {
	c, system := l.cluster, l.cluster.ActorSystem
	err := system.Root.StopFuture(system.NewLocalPID(cluster.PubSubDeliveryName)).Wait()
	if err == nil {
		_, err = system.Root.SpawnNamed(actor.PropsFromProducer(func() actor.Actor {
			return &deliveryActor{l, cluster.NewPubSubMemberDeliveryActor(c.Config.PubSubConfig.SubscriberTimeout, c.Logger())}
		}), cluster.PubSubDeliveryName)
	}
	if err != nil {
		return fmt.Errorf("replace the pub-sub delivery actor: %w", err)
	}
	return nil
}

// flushDelivery waits until the delivery actor of a member has finished the batches that this
// process has sent to it, the member or its connection is gone, or the deadline has passed. The member
// was alive at the log index.
func flushDelivery(l *lookup, address string, index uint64, deadline time.Time) {
	disconnected := l.peers.disconnection(address)
	x := l.peers.send(l.cluster.ActorSystem.Root, actor.NewPID(address, cluster.PubSubDeliveryName), index, &actor.Touch{}, deadline)
	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		_, _ = x.result()
	}()
	select {
	case <-flushed:
	case <-disconnected: // the request may be lost
		x.wake()
	}
}

// Receive returns when all subscribers have responded, which keeps the batches in order.
func (d *deliveryActor) Receive(ctx actor.Context) {
	request, ok := ctx.Message().(*cluster.DeliverBatchRequest)
	if !ok {
		return
	}
	subscribers := request.Subscribers.GetSubscribers()
	errs := make([]error, len(subscribers))
	var deliveries sync.WaitGroup
	request.Subscribers = &cluster.Subscribers{}
	for i, s := range subscribers {
		if ci := s.GetClusterIdentity(); ci != nil {
			deliveries.Go(func() { errs[i] = d.deliver(ci, request.PubSubBatch.Envelopes) })
		} else {
			request.Subscribers.Subscribers = append(request.Subscribers.Subscribers, s)
		}
	}
	d.toPIDs.Receive(ctx)
	deliveries.Wait()
	logUndelivered(d.lookup.cluster, request.Topic, errs)
}

// deliver sends messages to a grain. If it stops after some of them, its successor gets the rest.
func (d *deliveryActor) deliver(ci *cluster.ClusterIdentity, messages []proto.Message) error {
	c := d.lookup.cluster
	timeout := c.Config.PubSubConfig.SubscriberTimeout
	r := &request{
		lookup: d.lookup, identity: ci.Identity, message: &cluster.PubSubAutoRespondBatch{Envelopes: messages},
		sender: c.ActorSystem.Root, deadline: time.Now().Add(timeout),
	}
	err := r.start(ci.Kind)
	for err == nil {
		var response any
		response, err = r.await()
		count, _ := response.(*wrapperspb.UInt32Value)
		handled := int(count.GetValue())
		if handled <= 0 || handled >= len(messages) {
			break
		}
		messages = messages[handled:]
		r.message, r.deadline = &cluster.PubSubAutoRespondBatch{Envelopes: messages}, time.Now().Add(timeout)
		err = r.sendToSuccessor()
	}
	return err
}

func logUndelivered(c *cluster.Cluster, topic string, errs []error) {
	if err := errors.Join(errs...); err != nil {
		c.Logger().Error("pub-sub messages did not reach all grains", "topic", topic, "error", fmt.Sprintf("%.500s", err))
	}
}

// skippedMessages counts the one-way messages that a stopped grain has left in its mailbox. A mailbox
// unrolls a published batch into such messages, and puts the batch itself after them. A grain never
// resumes after it has skipped a message, so it skips a suffix of each batch.
type skippedMessages map[proto.Message]int

// reject makes a message a dead letter. If the grain has handled all messages of a batch, reject
// acknowledges it instead, and if only some, it responds with their number.
func (s *skippedMessages) reject(system *actor.ActorSystem, pid *actor.PID, envelope *actor.MessageEnvelope) {
	switch m := envelope.Message.(type) {
	case *cluster.PubSubAutoRespondBatch:
		handled := len(m.Envelopes)
		for ; handled > 0 && (*s)[m.Envelopes[handled-1]] > 0; handled-- {
			(*s)[m.Envelopes[handled-1]]--
		}
		if handled > 0 && envelope.Sender != nil {
			var response proto.Message = wrapperspb.UInt32(uint32(handled))
			if handled == len(m.Envelopes) {
				response = &cluster.PublishResponse{}
			}
			system.Root.Send(envelope.Sender, response)
			return
		}
	case proto.Message:
		if *s == nil {
			*s = skippedMessages{}
		}
		if envelope.Sender == nil {
			(*s)[m]++
		}
	}
	system.DeadLetter.SendUserMessage(pid, envelope)
}
