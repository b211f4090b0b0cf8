package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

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
func (t *Transport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if votes := t.earlyVotes.Load(); votes != nil {
		if v := (*votes)[id]; v != nil && v.request.Term == req.Term {
			<-v.done
			*resp = v.response
			return v.err
		}
	}
	return t.sendVoteRequest(id, to, req, resp)
}

func (t *Transport) sendVoteRequest(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	begin := time.Now()
	err := t.call(id, Vote, func() error {
		return t.retryPooled(func() error { return t.NetworkTransport.RequestVote(id, to, req, resp) })
	})
	if err == nil {
		t.allowForVote(begin)
	}
	return err
}
