package grouptest

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// Stock is a cluster of unmodified hashicorp/raft, on the same network and under the same rules.
// Its failures show that the tests of berth's wrappers can fail.
type Stock struct {
	t     *testing.T
	Net   *raftnodetest.Network
	Rules Rules
	Nodes []*StockNode
}

// StockNode is one server of a [Stock].
type StockNode struct {
	Name  string
	Raft  *raft.Raft
	trans *stockTransport
	Log   *raft.InmemStore
	FSM   *stockFSM
}

type stockFSM struct {
	mu      sync.Mutex
	applied []string
}

func (f *stockFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applied = append(f.applied, string(l.Data))
	return nil
}
func (f *stockFSM) Snapshot() (raft.FSMSnapshot, error) { return stockSnapshot{}, nil }
func (f *stockFSM) Restore(r io.ReadCloser) error       { return r.Close() }
func (f *stockFSM) Applied() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.applied...)
}

type stockSnapshot struct{}

func (stockSnapshot) Persist(s raft.SnapshotSink) error { return s.Close() }
func (stockSnapshot) Release()                          {}

type stockStream struct {
	net.Listener
	host *raftnodetest.Host
}

func (s stockStream) Dial(a raft.ServerAddress, d time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return s.host.Dial(ctx, string(a))
}

// stockTransport is hashicorp/raft's transport, subject to a test's rules.
type stockTransport struct {
	*raft.NetworkTransport
	from  string
	Rules *Rules
}

func (t *stockTransport) call(id raft.ServerID, m raftgroup.Message, f func() error) error {
	if err := t.Rules.pass(t.from, string(id), m, false); err != nil {
		return err
	}
	if err := f(); err != nil {
		return err
	}
	return t.Rules.pass(t.from, string(id), m, true)
}

func (t *stockTransport) AppendEntries(
	id raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	m := rafttransport.Append
	if q.PrevLogEntry == 0 && q.LeaderCommitIndex == 0 && len(q.Entries) == 0 {
		m = rafttransport.Heartbeat
	}
	return t.call(id, m, func() error { return t.NetworkTransport.AppendEntries(id, a, q, r) })
}

func (t *stockTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported // another test covers the pipeline's defect
}

func (t *stockTransport) RequestVote(
	id raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	return t.call(id, rafttransport.Vote, func() error { return t.NetworkTransport.RequestVote(id, a, q, r) })
}

func (t *stockTransport) RequestPreVote(
	id raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	return t.call(id, rafttransport.PreVote, func() error { return t.NetworkTransport.RequestPreVote(id, a, q, r) })
}

func (t *stockTransport) TimeoutNow(id raft.ServerID, a raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return t.call(id, rafttransport.TimeoutNow, func() error { return t.NetworkTransport.TimeoutNow(id, a, q, r) })
}

// NewStock starts three servers. change edits each one's configuration.
func NewStock(t *testing.T, change func(*raft.Config)) *Stock {
	t.Helper()
	s := &Stock{t: t, Net: raftnodetest.NewNetwork()}
	var first raft.Configuration
	for i := range 3 {
		name := fmt.Sprint("s", i+1)
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name + ":1")})
	}
	for i := range 3 {
		n := &StockNode{Name: string(first.Servers[i].ID), Log: raft.NewInmemStore(), FSM: &stockFSM{}}
		host := s.Net.Host(n.Name)
		l, err := host.Listen(n.Name + ":1")
		if err != nil {
			t.Fatal(err)
		}
		n.trans = &stockTransport{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: stockStream{l, host}, MaxPool: 3, Timeout: 3 * time.Second, Logger: hclog.NewNullLogger(),
		}), n.Name, &s.Rules}
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = raft.ServerID(n.Name), hclog.NewNullLogger()
		change(c)
		snaps := raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(c, n.Log, n.Log, snaps, n.trans, first); err != nil {
			t.Fatal(err)
		}
		if n.Raft, err = raft.NewRaft(c, n.FSM, n.Log, n.Log, snaps, n.trans); err != nil {
			t.Fatal(err)
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// Close shuts all servers down.
func (s *Stock) Close() {
	s.Rules.Clear()
	for _, n := range s.Nodes {
		f := n.Raft.Shutdown()
		_ = n.trans.Close()
		s.Net.Reset(n.Name)
		_ = f.Error()
	}
	for _, n := range s.Nodes {
		s.Net.Reset(n.Name)
	}
}

// Leader waits for a leader other than the given one.
func (s *Stock) Leader(not *StockNode) *StockNode {
	s.t.Helper()
	for range 60_000 {
		for _, n := range s.Nodes {
			if n != not && n.Raft.State() == raft.Leader {
				return n
			}
		}
		time.Sleep(time.Millisecond)
	}
	s.t.Fatal("no leader in a minute")
	return nil
}

// Others returns the servers except the given ones.
func (s *Stock) Others(not ...*StockNode) []*StockNode {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *StockNode) bool { return slices.Contains(not, n) })
}

// TimeoutNow tells a server to start an election, as in a leadership transfer.
func (n *StockNode) TimeoutNow(server string) error {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(n.Name), Addr: []byte(n.Name + ":1")}
	return n.trans.TimeoutNow(raft.ServerID(server), raft.ServerAddress(server+":1"),
		&raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}
