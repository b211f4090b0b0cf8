package rafttransport

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// The keys that hashicorp/raft writes for a vote in a new term, before that of the candidate.
const (
	currentTerm  = "CurrentTerm"
	lastVoteTerm = "LastVoteTerm"
)

// voteStore is the stable store as Raft sees it. It rejects votes while the server abstains, because
// hashicorp/raft does not grant a vote that it could not persist. It also defers the write of a new
// term to the vote that follows, which halves the syncs of a vote.
//
// Invariant: while a term is deferred, this server responds to no request in it and counts no vote.
//   - A candidate stores its term and its vote in one step of Raft's main goroutine.
//   - A voter gets no other request until [voteStore.handleRequest] has made the term durable.
type voteStore struct {
	raft.StableStore
	transport *Transport

	sem      chan struct{} // size one; guards the fields below, also during a write
	voting   bool          // Raft is handling a vote request
	deferred uint64        // the term that is not durable yet, or zero
}

func (s *voteStore) lock() (unlock func()) {
	s.sem <- struct{}{}
	return func() { <-s.sem }
}

// SetUint64 implements [raft.StableStore].
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	defer s.lock()()
	t := s.transport
	switch string(key) {
	case currentTerm:
		if t.prepareCandidacy(value) || s.voting {
			s.deferred = value
			return nil
		}
	case lastVoteTerm:
		if t.config.Abstains() {
			s.flushLocked()
			return errAbstains
		}
	}
	return s.StableStore.SetUint64(key, value)
}

// Set implements [raft.StableStore]. Raft calls it only with the candidate of a vote.
func (s *voteStore) Set(key, value []byte) error {
	defer s.lock()()
	defer s.transport.allowForVote(time.Now())
	err := s.StableStore.Set(key, value)
	if s.deferred != 0 {
		s.finishLocked(err)
	}
	return err
}

// flushLocked writes a deferred term that no vote has followed.
func (s *voteStore) flushLocked() {
	if s.deferred != 0 {
		s.finishLocked(s.StableStore.SetUint64([]byte(currentTerm), s.deferred))
	}
}

// finishLocked handles the result of the deferred term's write. It panics after an error, as
// hashicorp/raft does, because Raft is already in that term.
func (s *voteStore) finishLocked(err error) {
	if err != nil {
		panic(fmt.Errorf("failed to save current term: %w", err))
	}
	s.deferred = 0
}

func (s *voteStore) beginVoting() {
	defer s.lock()()
	s.voting = true
}

func (s *voteStore) endVoting() {
	defer s.lock()()
	s.voting = false
	s.flushLocked()
}

// handleRequest passes a vote request to Raft, and responds once the term is durable. It runs on the
// goroutine that delivers requests.
func (s *voteStore) handleRequest(rpc raft.RPC) {
	t := s.transport
	if t.awaitIdle(context.Background()) != nil { // the term of an earlier request must not be deferred
		t.deliver(rpc)
		return
	}
	responses := make(chan raft.RPCResponse, 1)
	response := raft.RPCResponse{Error: raft.ErrTransportShutdown}
	s.beginVoting()
	if t.deliver(raft.RPC{Command: rpc.Command, RespChan: responses}) {
		response = <-responses // Raft responds to every request that it takes
	}
	s.endVoting()
	rpc.Respond(response.Response, response.Error)
}

// earlyVote is a vote request that was sent before Raft made it.
type earlyVote struct {
	request  raft.RequestVoteRequest
	done     chan struct{} // closed when the fields below are set
	response raft.RequestVoteResponse
	err      error
}

// prepareCandidacy reports whether Raft stores term in order to vote for itself. If so, it requests
// the other votes, so that all voters write at the same time. It runs on Raft's main goroutine.
//
// A server that crashes before its own write can be a candidate in the same term again, and then gets
// those votes without another check of its log. That is safe: the log in the request was durable, and
// the leader of the previous term removes no committed entry from it.
func (t *Transport) prepareCandidacy(term uint64) bool {
	// Before it stores any other term, Raft becomes a follower.
	r := t.raft.Load()
	if r == nil || r.State() != raft.Candidate || !t.isVoter() || t.config.Abstains() {
		return false
	}
	if _, err := t.logs.LastIndex(); err != nil { // waits until the log is durable
		return false
	}
	var last raft.Log
	if err := t.logs.GetLog(r.LastIndex(), &last); err != nil {
		return false
	}
	request := raft.RequestVoteRequest{
		RPCHeader: headerOf(t.config.Server), Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term,
		LeadershipTransfer: true, // a voter need not defend its leader: the new term deposes that anyway
	}
	votes := map[raft.ServerID]*earlyVote{}
	for _, s := range servers(r) {
		if s.Suffrage != raft.Voter || s.ID == raft.ServerID(t.config.Server) {
			continue
		}
		v := &earlyVote{request: request, done: make(chan struct{})}
		votes[s.ID] = v
		t.tasks.Go(func() {
			defer close(v.done)
			v.err = t.sendVoteRequest(s.ID, s.Address, &v.request, &v.response)
		})
	}
	t.earlyVotes.Store(&votes)
	return true
}

// RequestVote implements [raft.Transport].
func (t *Transport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if votes := t.earlyVotes.Load(); votes != nil {
		if v := (*votes)[id]; v != nil && v.request.Term == req.Term {
			<-v.done
			*resp = v.response
			return v.err
		}
	}
	return t.sendVoteRequest(id, to, req, resp)
}

func (t *Transport) sendVoteRequest(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	begin := time.Now()
	err := t.call(id, Vote, func() error {
		return t.retryPooled(func() error { return t.pools.of(id).rpcs.RequestVote(id, to, req, resp) })
	})
	if err == nil {
		t.allowForVote(begin)
	}
	return err
}

// The functions below adapt how long a candidate waits for votes. The time after which a follower
// gives up on its leader is another setting of hashicorp/raft, and never changes.

// allowForVote is called after a vote that started at begin: a write of this server, or a request to
// another. Until there is a leader, each later election then waits at least twice as long as that took, up to
// the timeout of an RPC. If votes are fast, a split vote therefore does not delay the next election.
func (t *Transport) allowForVote(begin time.Time) {
	t.adjustElectionTimeout(min(2*time.Since(begin), t.config.Timeout))
}

// adjustElectionTimeout raises the timeout to least, or resets it if there is a leader.
func (t *Transport) adjustElectionTimeout(least time.Duration) {
	r := t.raft.Load()
	if r == nil {
		return
	}
	t.timerMu.Lock()
	defer t.timerMu.Unlock()
	c := r.ReloadableConfig()
	c.ElectionTimeout = max(c.ElectionTimeout, least)
	if _, leader := r.LeaderWithID(); leader != "" {
		c.ElectionTimeout = t.config.ElectionTimeout
	}
	_ = r.ReloadConfig(c) // fails only for a timeout below the configured one
}

// observeLeader is the filter of a [raft.Observer] without a channel.
func (t *Transport) observeLeader(o *raft.Observation) bool {
	if _, ok := o.Data.(raft.LeaderObservation); ok {
		t.adjustElectionTimeout(0)
	}
	return false
}
