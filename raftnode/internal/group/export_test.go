package group

import (
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
)

// TimeoutNow asks a server to stand for election, as a leader that transfers its leadership does.
func (g *Group) TimeoutNow(server string) error {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)}
	return g.trans.TimeoutNow(raft.ServerID(server), raft.ServerAddress(server), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}

// PreVote asks a server whether it would vote for this one, and fails when there is no answer.
func (g *Group) PreVote(server string) error {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)}
	return g.trans.RequestPreVote(raft.ServerID(server), raft.ServerAddress(server), &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{})
}

// BeginSnapshot sends a server the beginning of a snapshot, as a leader does whose machine vanishes
// then. It returns when the server has given it up.
func (g *Group) BeginSnapshot(server string) error {
	return g.trans.NetworkTransport.InstallSnapshot(raft.ServerID(server), raft.ServerAddress(server), &raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: 3, ID: []byte(g.config.Server), Addr: []byte(g.config.Server)},
		SnapshotVersion: 1, Term: g.raft.CurrentTerm(), LastLogIndex: 1 << 40, LastLogTerm: g.raft.CurrentTerm(), Size: 1 << 20,
		Configuration: raft.EncodeConfiguration(g.raft.GetConfiguration().Configuration()), ConfigurationIndex: 1,
	}, &raft.InstallSnapshotResponse{}, strings.NewReader("it begins"))
}

// Pipeline asks the transport for a pipeline to a server, as the library does when the server keeps
// up, and closes it.
func (g *Group) Pipeline(server string) error {
	p, err := raft.Transport(g.trans).AppendEntriesPipeline(raft.ServerID(server), raft.ServerAddress(server))
	if err != nil {
		return err
	}
	return p.Close()
}

// ApplyRaw gives an entry to the library, past the batcher, and does not wait for it.
func (g *Group) ApplyRaw(data []byte) { _ = g.raft.Apply(data, 0) }

// NewMachine returns the library's FSM of a group.
func NewMachine(stop func(error)) raft.BatchingFSM { return newMachine(stop, fsm.FeatureLevel) }

// HoldNext has the next entry that the batcher makes wait before the library is given it. made is
// closed when it waits.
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

// Refused ends the tenure as an entry does that the library refuses while it transfers the
// leadership.
func (g *Group) Refused() { g.leader.reportLost(g.Tenure()) }

// PulsesWaiting is how many callers wait for a pulse that is not proposed yet.
func (g *Group) PulsesWaiting() int { return g.batcher.waiting() }

func (b *batcher) waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pulses.Len()
}
