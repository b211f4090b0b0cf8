package rafttransport

import (
	"bytes"
	"cmp"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// candidacyGuard keeps two servers from becoming candidates in one term, which can split the vote.
// A server that grants a pre-vote therefore does not become a candidate at about the same time:
//
//   - It does not both grant one and call [Transport.Campaign].
//   - If its own pre-vote is in flight, the two servers may grant each other's. The one with the
//     lower rank then yields: it ignores the pre-votes that it gets in that round.
//
// The zero value is ready for use, and is safe for concurrent use.
type candidacyGuard struct {
	campaigned, granted atomic.Pointer[time.Time] // the last time of each, or nil
	// Raft sends one request to all voters, so a request's address identifies its round.
	requested, yielded atomic.Pointer[raft.RequestPreVoteRequest] // the last round of each, or nil
}

// recordGrant records that this server has granted a rival's request.
func (g *candidacyGuard) recordGrant(rival *raft.RequestPreVoteRequest) {
	g.granted.Store(new(time.Now()))
	if own := g.requested.Load(); own != nil && outranks(rival, own) {
		g.yielded.Store(own)
	}
}

// outranks reports whether the sender of a has a better log than that of b. The lower name breaks a tie.
func outranks(a, b *raft.RequestPreVoteRequest) bool {
	return cmp.Or(
		cmp.Compare(a.LastLogTerm, b.LastLogTerm),
		cmp.Compare(a.LastLogIndex, b.LastLogIndex),
		bytes.Compare(b.ID, a.ID),
	) > 0
}

// RequestPreVote implements [raft.WithPreVote]. It reports a denial if this server has yielded
// meanwhile: see candidacyGuard.
func (t *Transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.candidacy.requested.Store(req)
	err := t.call(id, PreVote, func() error {
		return t.retryPooled(func() error { return t.NetworkTransport.RequestPreVote(id, to, req, resp) })
	})
	if t.candidacy.yielded.Load() == req {
		resp.Granted = false
	}
	return err
}

// watchPreVote records when Raft grants a pre-vote request.
func (t *Transport) watchPreVote(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok {
		return rpc
	}
	return t.interceptResponse(rpc, func(a *raft.RPCResponse) {
		if resp, ok := a.Response.(*raft.RequestPreVoteResponse); ok && resp.Granted {
			t.candidacy.recordGrant(req)
		}
	})
}

// isRecent reports whether the vote requests that follow an event may still be in flight.
func (t *Transport) isRecent(at *time.Time) bool {
	return at != nil && time.Since(*at) < t.config.ElectionTimeout/5
}
