package group

import (
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
)

// TimeoutNow tells a server to start an election, as in a leadership transfer.
func (g *Group) TimeoutNow(server string) error {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)}
	return g.trans.TimeoutNow(raft.ServerID(server), raft.ServerAddress(server), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}

// PreVote sends a pre-vote request, and returns an error if there is no response.
func (g *Group) PreVote(server string) error {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)}
	return g.trans.RequestPreVote(raft.ServerID(server), raft.ServerAddress(server), &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{})
}

// BeginSnapshot sends a server only the start of a snapshot, like a leader whose machine then dies.
// It returns once the server has abandoned the transfer.
func (g *Group) BeginSnapshot(server string) error {
	return g.trans.NetworkTransport.InstallSnapshot(raft.ServerID(server), raft.ServerAddress(server), &raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)},
		SnapshotVersion: 1, Term: g.raft.CurrentTerm(), LastLogIndex: 1 << 40, LastLogTerm: g.raft.CurrentTerm(), Size: 1 << 20,
		Configuration: raft.EncodeConfiguration(g.raft.GetConfiguration().Configuration()), ConfigurationIndex: 1,
	}, &raft.InstallSnapshotResponse{}, strings.NewReader("it begins"))
}

// Pipeline requests a pipeline to a server, as Raft does for a follower that keeps up, and closes
// it.
func (g *Group) Pipeline(server string) error {
	p, err := raft.Transport(g.trans).AppendEntriesPipeline(raft.ServerID(server), raft.ServerAddress(server))
	if err != nil {
		return err
	}
	return p.Close()
}

// ApplyRaw passes an entry directly to Raft, bypassing the batcher, and does not wait for it.
func (g *Group) ApplyRaw(data []byte) { _ = g.raft.Apply(data, 0) }

// NewMachine returns a group's [raft.FSM].
func NewMachine(stop func(error)) raft.BatchingFSM { return newMachine(stop, fsm.FeatureLevel) }

// HoldNext blocks the batcher's next entry before it is passed to Raft. made is closed once it
// blocks.
func (g *Group) HoldNext() (made <-chan struct{}, release func()) {
	b, waits, free := g.batcher, make(chan struct{}), make(chan struct{})
	b.mu.Lock()
	defer b.mu.Unlock()
	inner := b.propose
	var held atomic.Bool
	b.propose = func(data []byte) raft.ApplyFuture {
		if held.CompareAndSwap(false, true) {
			close(waits)
			<-free
		}
		return inner(data)
	}
	return waits, func() { close(free) }
}

// Refused ends the tenure as if Raft had rejected an entry during a leadership transfer.
func (g *Group) Refused() { g.leader.reportLost(g.Tenure()) }

// PulsesWaiting returns how many callers wait for a pulse that is not proposed yet.
func (g *Group) PulsesWaiting() int { return g.batcher.waiting() }

func (b *batcher) waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.checks.Len()
}
