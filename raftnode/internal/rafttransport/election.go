package rafttransport

import (
	"bytes"
	"cmp"
	"context"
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

// denyPreVote denies a pre-vote request while this server abstains, and reports whether it did.
// Otherwise the candidate would repeatedly start elections that it cannot win. It also denies one
// just after its own campaign: see candidacyGuard.
func (t *Transport) denyPreVote(rpc raft.RPC) (denied bool) {
	req, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok {
		return false
	}
	if !t.config.Abstains() && !t.isRecent(t.candidacy.campaigned.Load()) {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term}, nil)
	return true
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

// Campaign makes this server a candidate without a pre-vote, and reports whether it did. The others
// then vote although they still have a leader. Campaign does nothing if the leader has been heard
// from after c, if its term has ended, or if this server has just granted a pre-vote.
func (t *Transport) Campaign(ctx context.Context, c Contact) bool {
	started := make(chan bool, 1)
	select {
	case t.exclusive <- func() { started <- t.campaign(ctx, c) }:
		return <-started
	case <-ctx.Done():
	case <-t.quit:
	}
	return false
}

// campaign runs on the goroutine that delivers requests, so none arrives between its steps.
func (t *Transport) campaign(ctx context.Context, c Contact) bool {
	if latest, current := t.Contact(); latest != c || !current {
		return false
	}
	if t.isRecent(t.candidacy.granted.Load()) {
		return false
	}
	// TimeoutNow has no effect on a server whose own timer has already started a pre-vote. A copy of
	// the leader's heartbeat makes it a follower again, and fails if the term has ended.
	resp, err := t.callLocal(ctx, &raft.AppendEntriesRequest{RPCHeader: headerOf(c.Leader), Term: c.Term})
	if a, ok := resp.(*raft.AppendEntriesResponse); err != nil || !ok || !a.Success {
		return false
	}
	t.contacts.mu.Lock()
	t.contacts.latest.Leader = ""
	t.contacts.mu.Unlock()
	t.candidacy.campaigned.Store(new(time.Now()))
	_, err = t.callLocal(ctx, &raft.TimeoutNowRequest{RPCHeader: headerOf(t.config.Server)})
	return err == nil
}
