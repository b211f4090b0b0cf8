package rafttransport_test

// These tests observe an unmodified hashicorp/raft. They fail if a new version changes behavior
// that berth's wrappers depend on, and that its documentation does not promise.
// docs/internals/raft.md lists those assumptions.

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// observedRaft is one voter of two. The test plays the other. It is also that voter's log store and
// stable store, and records the writes.
type observedRaft struct {
	*raft.InmemStore
	t    *testing.T
	peer *raft.InmemTransport
	raft atomic.Pointer[raft.Raft]

	mu         sync.Mutex
	writes     []string
	failingKey string
}

var peerHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("peer"), Addr: []byte("peer")}

// raftOption changes the voter's settings or its first configuration.
type raftOption func(*raft.Config, *raft.Configuration)

// observeRaft bootstraps and starts the voter in virtual time. It also passes the bootstrap's writes to test.
func observeRaft(t *testing.T, test func(o *observedRaft, bootstrap []string), options ...raftOption) {
	synctest.Test(t, func(t *testing.T) {
		_, own := raft.NewInmemTransport("own")
		_, peer := raft.NewInmemTransport("peer")
		own.Connect("peer", peer)
		own.Connect("third", peer) // if an option adds that voter, the test plays it too
		peer.Connect("own", own)
		o := &observedRaft{InmemStore: raft.NewInmemStore(), t: t, peer: peer}

		config := raft.DefaultConfig()
		config.LocalID = "own"
		config.Logger = hclog.NewNullLogger()
		config.PreVoteDisabled = true
		snapshots := raft.NewInmemSnapshotStore()
		servers := raft.Configuration{Servers: []raft.Server{{ID: "own", Address: "own"}, {ID: "peer", Address: "peer"}}}
		for _, option := range options {
			option(config, &servers)
		}
		if err := raft.BootstrapCluster(config, o, o, snapshots, own, servers); err != nil {
			t.Fatal(err)
		}
		bootstrap := o.takeWrites()
		r, err := raft.NewRaft(config, &commitCheckingFSM{voter: o}, o, o, snapshots, withoutPipeline{own})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = r.Shutdown().Error() }()
		o.raft.Store(r)
		o.takeWrites()
		test(o, bootstrap)
	})
}

// commitCheckingFSM is a state machine whose result is Raft's commit index while it applies the entry.
type commitCheckingFSM struct {
	raft.MockFSM
	voter *observedRaft
}

func (f *commitCheckingFSM) Apply(*raft.Log) any { return f.voter.raft.Load().CommitIndex() }

// withoutPipeline makes Raft send one request at a time, as berth's transport does.
type withoutPipeline struct{ *raft.InmemTransport }

func (withoutPipeline) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// record notes a write and Raft's state during it. Once Raft runs, only its main goroutine may write.
func (o *observedRaft) record(key string, value any) error {
	write := fmt.Sprintf("%s=%v", key, value)
	if r := o.raft.Load(); r != nil {
		write = fmt.Sprintf("%v %s", r.State(), write)
		if !strings.Contains(string(debug.Stack()), "raft.(*Raft).run(") {
			o.t.Errorf("%s: not written by Raft's main goroutine", write)
		}
		if key == "LastVoteTerm" && value != r.CurrentTerm() {
			o.t.Errorf("%s: CurrentTerm still returns %d", write, r.CurrentTerm())
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if key == o.failingKey {
		return errors.New("injected failure")
	}
	o.writes = append(o.writes, write)
	return nil
}

func (o *observedRaft) SetUint64(key []byte, value uint64) error {
	if err := o.record(string(key), value); err != nil {
		return err
	}
	return o.InmemStore.SetUint64(key, value)
}

func (o *observedRaft) Set(key, value []byte) error {
	if err := o.record(string(key), string(value)); err != nil {
		return err
	}
	return o.InmemStore.Set(key, value)
}

func (o *observedRaft) StoreLog(entry *raft.Log) error { return o.StoreLogs([]*raft.Log{entry}) }

func (o *observedRaft) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		if err := o.record(entry.Type.String(), entry.Term); err != nil {
			return err
		}
	}
	return o.InmemStore.StoreLogs(entries)
}

func (o *observedRaft) takeWrites() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	writes := o.writes
	o.writes = nil
	return writes
}

func (o *observedRaft) expectWrites(want ...string) {
	o.t.Helper()
	synctest.Wait()
	if got := o.takeWrites(); !slices.Equal(got, want) {
		o.t.Errorf("got the writes %q, want %q", got, want)
	}
}

func (o *observedRaft) requestVote(term uint64) (granted bool) {
	request := raft.RequestVoteRequest{RPCHeader: peerHeader, Term: term, LastLogIndex: 1, LastLogTerm: 1}
	var response raft.RequestVoteResponse
	if err := o.peer.RequestVote("own", "own", &request, &response); err != nil {
		o.t.Fatal(err)
	}
	return response.Granted
}

// awaitCandidacy returns the voter's first vote request, after which it is a candidate in term 2.
func (o *observedRaft) awaitCandidacy() *raft.RPC {
	o.t.Helper()
	rpc := <-o.peer.Consumer()
	o.expectWrites("Candidate CurrentTerm=2", "Candidate LastVoteTerm=2", "Candidate LastVoteCand=own")
	return &rpc
}

func TestRaftInternals_BootstrapWritesTermFirst(t *testing.T) {
	observeRaft(t, func(o *observedRaft, bootstrap []string) {
		if want := []string{"CurrentTerm=1", "LogConfiguration=1"}; !slices.Equal(bootstrap, want) {
			o.t.Errorf("got the writes %q, want %q", bootstrap, want)
		}
	})
}

func TestRaftInternals_VoterWritesTermThenVote(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		if !o.requestVote(5) {
			o.t.Error("the vote was denied")
		}
		o.expectWrites("Follower CurrentTerm=5", "Follower LastVoteTerm=5", "Follower LastVoteCand=peer")
	})
}

func TestRaftInternals_UnwrittenVoteIsDenied(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		o.mu.Lock()
		o.failingKey = "LastVoteTerm"
		o.mu.Unlock()
		if o.requestVote(5) {
			o.t.Error("the vote was granted")
		}
		o.expectWrites("Follower CurrentTerm=5")
	})
}

func TestRaftInternals_CandidateWritesOnlyItsOwnTerm(t *testing.T) {
	for name, revealTerm9 := range map[string]func(o *observedRaft, vote *raft.RPC) error{
		"vote response": func(_ *observedRaft, vote *raft.RPC) error {
			vote.Respond(&raft.RequestVoteResponse{RPCHeader: peerHeader, Term: 9}, nil)
			return nil
		},
		"vote request": func(o *observedRaft, _ *raft.RPC) error {
			request := raft.RequestVoteRequest{RPCHeader: peerHeader, Term: 9} // denied for its empty log
			return o.peer.RequestVote("own", "own", &request, new(raft.RequestVoteResponse))
		},
		"heartbeat": func(o *observedRaft, _ *raft.RPC) error {
			request := raft.AppendEntriesRequest{RPCHeader: peerHeader, Term: 9}
			return o.peer.AppendEntries("own", "own", &request, new(raft.AppendEntriesResponse))
		},
	} {
		t.Run(name, func(t *testing.T) {
			observeRaft(t, func(o *observedRaft, _ []string) {
				if err := revealTerm9(o, o.awaitCandidacy()); err != nil {
					o.t.Fatal(err)
				}
				o.expectWrites("Follower CurrentTerm=9")
			})
		})
	}
}

func TestRaftInternals_LeaderStartsWithNoop(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		o.awaitCandidacy().Respond(&raft.RequestVoteResponse{RPCHeader: peerHeader, Term: 2, Granted: true}, nil)
		synctest.Wait()
		o.raft.Load().Apply([]byte("command"), 0)
		o.expectWrites("Leader LogNoop=2", "Leader LogCommand=2")
	})
}

func TestRaftInternals_HeartbeatNamesNoEntry(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		o.awaitCandidacy().Respond(&raft.RequestVoteResponse{RPCHeader: peerHeader, Term: 2, Granted: true}, nil)
		// The peer leaves the first append in flight, so each further request is a heartbeat. That append
		// has no entries if it precedes the leader's first write.
		heartbeats, appending := 0, false
		for end := time.Now().Add(300 * time.Millisecond); time.Now().Before(end); {
			rpc := <-o.peer.Consumer()
			request := rpc.Command.(*raft.AppendEntriesRequest)
			if !appending && request.PrevLogEntry != 0 {
				appending = true
				continue
			}
			heartbeats++
			if len(request.Entries) > 0 || request.PrevLogEntry != 0 || request.PrevLogTerm != 0 || request.LeaderCommitIndex != 0 {
				o.t.Errorf("got the heartbeat %+v, want no previous entry and no commit index", request)
			}
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: peerHeader, Term: 2, Success: true}, nil)
		}
		if heartbeats == 0 {
			o.t.Error("got no heartbeat")
		}
	})
}

func TestRaftInternals_PreVoteRoundSharesOneRequest(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		deny := func() *raft.RequestPreVoteRequest {
			rpc := <-o.peer.Consumer() // the in-memory transport passes the pointer on
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: peerHeader, Term: 1}, nil)
			return rpc.Command.(*raft.RequestPreVoteRequest)
		}
		first := [2]*raft.RequestPreVoteRequest{deny(), deny()}
		second := [2]*raft.RequestPreVoteRequest{deny(), deny()}
		if first[0] != first[1] || second[0] != second[1] || first[0] == second[0] {
			o.t.Errorf("got the requests %v and then %v, want one pointer for each round", first, second)
		}
	}, func(config *raft.Config, first *raft.Configuration) {
		config.PreVoteDisabled = false
		first.Servers = append(first.Servers, raft.Server{ID: "third", Address: "third"})
	})
}

func TestRaftInternals_CommitIndexRisesBeforeApply(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		r := o.raft.Load()
		<-r.LeaderCh()
		// The state machine has its own goroutine, so another order would not show in every round.
		for range 1000 {
			future := r.Apply([]byte("command"), 0)
			if err := future.Error(); err != nil {
				o.t.Fatal(err)
			}
			if committed := future.Response().(uint64); committed < future.Index() {
				o.t.Fatalf("entry %d was applied at the commit index %d", future.Index(), committed)
			}
		}
	}, func(_ *raft.Config, first *raft.Configuration) { first.Servers = first.Servers[:1] })
}

func TestRaftInternals_TimeoutNowIgnoresAddress(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		request := raft.TimeoutNowRequest{RPCHeader: peerHeader}
		request.Addr = []byte("peer 1")
		if err := o.peer.TimeoutNow("own", "own", &request, new(raft.TimeoutNowResponse)); err != nil {
			o.t.Fatal(err)
		}
		o.expectWrites("Candidate CurrentTerm=2", "Candidate LastVoteTerm=2", "Candidate LastVoteCand=own")
	})
}

func TestRaftInternals_VoteChecksIDAndStoresAddress(t *testing.T) {
	observeRaft(t, func(o *observedRaft, _ []string) {
		expectVote := func(id, address string, want bool) {
			request := raft.RequestVoteRequest{RPCHeader: peerHeader, Term: 5, LastLogIndex: 1, LastLogTerm: 1}
			request.ID, request.Addr = []byte(id), []byte(address)
			var response raft.RequestVoteResponse
			if err := o.peer.RequestVote("own", "own", &request, &response); err != nil {
				o.t.Fatal(err)
			}
			if response.Granted != want {
				o.t.Errorf("vote for the ID %s at the address %s: got %v, want %v", id, address, response.Granted, want)
			}
		}
		expectVote("new", "new", false)
		o.expectWrites()
		expectVote("peer", "new", true)
		o.expectWrites("Follower CurrentTerm=5", "Follower LastVoteTerm=5", "Follower LastVoteCand=new")
		expectVote("peer", "peer", false)
	})
}
