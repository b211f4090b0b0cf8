package raftnode

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/peerv1"
	"github.com/berth/berth/snapshot"
)

const (
	registerRetry   = 200 * time.Millisecond
	registerLook    = 2 * time.Second
	registerTimeout = 3 * time.Second
)

// keepRegistered makes the cluster know where this server is, and makes it part of the cluster when it is new.
func (n *Node) keepRegistered() {
	noted := map[string]string{}
	for {
		wait := registerLook
		g := n.group()
		if !n.registered(g) {
			wait = registerRetry
			if s, ok := g.View().Server(n.config.Name); ok && s.RaftAddress != n.raftAddress {
				n.ask(s.RaftAddress) // this server moved, unless it is still there
			}
			if err := n.register(g); err != nil && n.ctx.Err() == nil {
				n.config.Logger.Debug("is not registered yet", "error", err)
				if status.Code(err) == codes.ResourceExhausted { // which asking again does not change
					n.warnOf(n.raftAddress, "the cluster does not take this server", "error", err)
				}
			}
		}
		if err := n.settle(g); err != nil {
			n.stop(err)
			return
		}
		noted = n.noteAddresses(g, noted)
		select {
		case <-time.After(wait):
		case <-n.ctx.Done():
			return
		}
	}
}

// noteAddresses writes down where the other servers are, when that is not what was noted. The state says it as well, but a server that starts reads its
// log when it has found a leader: when the others have moved since they formed the cluster, and --join is as it was, it would find none.
func (n *Node) noteAddresses(g *group.Group, noted map[string]string) map[string]string {
	list := map[string]string{}
	for s := range g.View().Servers() {
		if address, err := n.resolve(s.Name); err == nil && !wasRemoved(g, s) && s.Name != n.config.Name {
			list[s.Name] = address
		}
	}
	if maps.Equal(list, noted) || n.identity().Joining { // the state may be one of long ago yet
		return noted
	}
	if err := n.dir.SaveAddresses(list); err != nil {
		n.config.Logger.Warn("where the other servers are cannot be written down", "error", err)
	}
	return list
}

// settle ends the time in which a server that joined gives no vote, when it finds itself in the state: the name is this disk's. A name
// that is another disk's is no longer to be used. So is one that has a vote before that: nobody else is given one.
func (n *Node) settle(g *group.Group) error {
	id := n.identity()
	s, ok := g.View().Server(id.Server)
	switch {
	case !ok && id.Joining && slices.Contains(g.Servers(), group.Server{Name: id.Server, Voter: true}):
		return n.otherDisk("the cluster's log")
	case !ok || s.Incarnation == id.Incarnation && !id.Joining:
		return nil
	case s.Removed: // perhaps before it had registered: then the name has no disk
		return n.removed("the cluster's state")
	case s.Incarnation != id.Incarnation:
		return n.otherDisk("the cluster's state")
	}
	id.Joining = false
	return n.save(id)
}

func (n *Node) record() snapshot.Server {
	return snapshot.Server{
		Name: n.config.Name, Incarnation: n.identity().Incarnation, RaftAddress: n.raftAddress, GRPCAddress: n.grpcAddress,
		HTTPAddress: n.httpAddress, FeatureLevel: n.config.Seams.FeatureLevel, Version: n.config.Version,
	}
}

// registered says whether the state has this server as it is, and Raft has it too.
func (n *Node) registered(g *group.Group) bool {
	s, ok := g.View().Server(n.config.Name)
	return ok && s == n.record() && inGroup(g, n.config.Name)
}

// register asks the leader, which a server that is new does not know: any other passes the request on.
func (n *Node) register(g *group.Group) error {
	ctx, cancel := context.WithTimeout(n.ctx, registerTimeout)
	defer cancel()
	s := n.record()
	req := &peerv1.RegisterRequest{
		Name: s.Name, Incarnation: s.Incarnation, RaftAddress: s.RaftAddress, GrpcAddress: s.GRPCAddress, HttpAddress: s.HTTPAddress,
		FeatureLevel: s.FeatureLevel, Version: s.Version,
	}
	if n.driver() != nil {
		_, err := (&peerService{node: n}).Register(ctx, req)
		return err
	}
	leader, _ := g.Leader()
	last := error(group.ErrNotLeader)
	for _, name := range n.acquaintances(leader) {
		conn, err := n.peers.get(name)
		if err != nil {
			return err
		}
		if _, last = peerv1.NewPeerClient(conn).Register(ctx, req); last == nil {
			return nil
		}
	}
	return last
}

// acquaintances are the servers of the cluster that can be asked, the leader first when it is known.
func (n *Node) acquaintances(leader string) []string {
	var names []string
	if leader != "" && leader != n.config.Name {
		names = append(names, leader)
	}
	for _, s := range n.neighbours.current() {
		if s.hello.Cluster == n.Cluster() && s.greeting.Server != leader {
			names = append(names, s.greeting.Server)
		}
	}
	return names
}

// admit registers a server, as the leader.
//
// Invariant: a server is in the group before it is known. So one that is known and not in the group was removed, also when its name is not
// barred yet.
func (n *Node) admit(ctx context.Context, g *group.Group, req *peerv1.RegisterRequest) error {
	done, err := n.changeMembership(ctx)
	if err != nil {
		return err
	}
	defer done()
	if !inGroup(g, req.Name) {
		if _, known, _ := n.knows(req.Name); known {
			return fmt.Errorf("server %s was removed", req.Name)
		}
		if g.View().ServerCount() >= snapshot.ServersMax {
			return fmt.Errorf("server %s: %w: the cluster knows %d names of servers, removed ones among them, and only one that is restored from its state begins without them",
				req.Name, snapshot.ErrLimit, snapshot.ServersMax)
		}
		n.config.Logger.Info("adds a server", "server", req.Name)
		if err := g.AddServer(ctx, req.Name); err != nil {
			return err
		}
	}
	c, err := fsm.Encode(fsm.Command{Body: &fsm.RegisterServer{Server: snapshot.Server{
		Name: req.Name, Incarnation: req.Incarnation, RaftAddress: req.RaftAddress, GRPCAddress: req.GrpcAddress, HTTPAddress: req.HttpAddress,
		FeatureLevel: req.FeatureLevel, Version: req.Version,
	}}})
	if err != nil {
		return err
	}
	r, err := g.Propose(ctx, c)
	if err != nil {
		return err
	}
	if !r.Verdict.OK() {
		return fmt.Errorf("server %s: %v", req.Name, r.Verdict)
	}
	return nil
}
