package protoactor

import (
	"fmt"
	"maps"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// replaceGossip restarts the gossip actor, so that it passes on only the state of current members. Call it
// before the first topology is published, while the actor has no state.
//
// protoactor-go never drops a member's state, so each new process would inherit that of every member that
// the cluster has ever had. A current member's state is not lost, because it sends that to all others itself.
func replaceGossip(c *cluster.Cluster) error {
	system, config, name := c.ActorSystem, c.Config, c.Gossip.GossipActorName
	newActor := func() actor.Actor {
		return cluster.NewGossipActor(
			config.GossipRequestTimeout, system.ID, c.GetBlockedMembers, config.GossipFanOut, config.GossipMaxSend, system)
	}
	filter := &gossipFilter{self: system.ID, current: map[string]bool{}}
	props := actor.PropsFromProducer(newActor, actor.WithReceiverMiddleware(filter.receive), actor.WithSenderMiddleware(filter.send))
	err := system.Root.StopFuture(system.NewLocalPID(name)).Wait()
	if err == nil {
		_, err = system.Root.SpawnNamed(props, name)
	}
	if err != nil {
		return fmt.Errorf("replace the gossip actor: %w", err)
	}
	c.MemberList.InitializeTopologyConsensus() // the previous actor had this check
	return nil
}

// gossipFilter is the gossip actor's middleware. Only that actor uses it.
type gossipFilter struct {
	self    string
	current map[string]bool // the IDs in the topology
}

// receive follows the topology.
func (f *gossipFilter) receive(next actor.ReceiverFunc) actor.ReceiverFunc {
	return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
		if topology, ok := e.Message.(*cluster.ClusterTopology); ok {
			clear(f.current)
			for _, m := range topology.Members {
				f.current[m.Id] = true
			}
		}
		next(ctx, e)
	}
}

// send removes the departed members from a request. The request has its own map of members.
func (f *gossipFilter) send(next actor.SenderFunc) actor.SenderFunc {
	departed := func(id string, _ *cluster.GossipMemberState) bool { return !f.current[id] && id != f.self }
	return func(ctx actor.SenderContext, to *actor.PID, e *actor.MessageEnvelope) {
		if req, ok := e.Message.(*cluster.GossipRequest); ok {
			maps.DeleteFunc(req.State.Members, departed)
		}
		next(ctx, to, e)
	}
}
