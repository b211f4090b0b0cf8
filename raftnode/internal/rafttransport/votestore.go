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
