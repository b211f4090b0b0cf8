package rafttransport

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file answers why a server did or did not become a candidate, or vote. The table has all that
// the transport adds to Raft's own rules. A rule that names no file is implemented here.
// docs/internals/raft.md#elections has the argument for safety.
//
// A server "abstains" while it may have lost an earlier disk (abstain.go). "Just" means within a fifth
// of the election timeout. A "new voter" is a candidate that is no voter in this server's
// configuration, but has a better log.
//
// A voter grants a vote even if it has a leader, because prepareCandidacy marks each request as a
// leadership transfer. Only the pre-vote or the followers' poll protects that leader.
//
//	Event and condition                  Effect                       Test
//
//	Raft's timer fires, and
//	  this server abstains               requests no pre-vote         TestPreVote_NotRequestedWhileAbstaining
//	  votes have been slow               waits longer (vote.go)       TestElection_EndsWithSlowVotes
//	Package failover calls Campaign, and
//	  it has just granted a pre-vote     none                         TestCampaign_ExcludesPreVote
//	  else, if the leader stays silent   becomes a candidate          TestCampaign_ExcludesPreVote
//	TimeoutNow arrives, and
//	  the log has grown since            none (transfer.go)           TestTimeoutNow_LateArrivalIsIgnored
//	  Raft has not started               none (transfer.go)           TestTimeoutNow_IgnoredDuringStartup
//	Raft stores its own vote             requests the rest (vote.go)  TestElection_TakesOneWrite
//	A pre-vote request arrives, and
//	  this server has just campaigned    denies it                    TestCampaign_ExcludesPreVote
//	  Raft grants it to a better rival   gives up its own round       TestPreVote_CrossingRequestsHaveOneWinner
//	A pre-vote or vote request arrives, and
//	  this server abstains               denies it (also vote.go)     TestWipedDisk_DoesNotVoteBeforeDetection
//	  a snapshot is arriving             holds it (snapshot.go)       TestFailover_DuringSnapshotTransfer
//	  a new voter asks, with no leader   treats it as a voter         TestMajority_ElectsAfterMissedChanges
//	  any other non-voter asks           denies it                    TestVote_UnknownCandidate
//	A vote request arrives, and
//	  this server has a leader           may grant it (vote.go)       TestFailover_SilentLeader
//	Raft responds to a vote request      syncs the term (vote.go)     TestVote_TermIsDurableBeforeResponse
//	A leader sends a server its removal  waits for the commit         TestElection_AfterInterruptedRemoval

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
func (t *Transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if t.config.Abstains() { // it could not win, but its election would raise the others' terms
		return errAbstains
	}
	t.candidacy.requested.Store(req)
	err := t.call(id, PreVote, func() error {
		return t.retryPooled(func() error { return t.pools.of(id).rpcs.RequestPreVote(id, to, req, resp) })
	})
	if t.candidacy.yielded.Load() == req && resp.Granted {
		t.logElection("ignoring a granted pre-vote", string(id), "this server has yielded to a better candidate")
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
	var reason string
	switch {
	case t.config.Abstains():
		reason = "this server may have lost its disk"
	case t.isRecent(t.candidacy.campaigned.Load()):
		reason = "this server has just become a candidate"
	default:
		return false
	}
	t.logElection("denying a pre-vote", string(req.ID), reason)
	rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term}, nil)
	return true
}

// logElection logs a decision that Raft's own log would not explain. The server's logger throttles
// equal lines, so the line has no term.
func (t *Transport) logElection(decision, peer, reason string) {
	t.config.Logger.Info(decision, "peer", peer, "reason", reason)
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

// admitNewVoter lets Raft consider a candidate whose promotion this server has missed. hashicorp/raft
// denies a candidate that is no voter in its own configuration, which only a leader can update.
//
// Raft uses a request's ID only for that check, and stores the vote under the address. So it gets a
// copy with the ID of a known voter, and applies all its other rules to that.
func (t *Transport) admitNewVoter(rpc raft.RPC) raft.RPC {
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		admitted := *req
		admitted.ID = t.idForRaft(req.ID, req.LastLogTerm, req.LastLogIndex)
		rpc.Command = &admitted
	case *raft.RequestVoteRequest:
		admitted := *req
		admitted.ID = t.idForRaft(req.ID, req.LastLogTerm, req.LastLogIndex)
		rpc.Command = &admitted
	}
	return rpc
}

// idForRaft returns the ID of a known voter if the candidate is a new voter, and otherwise its own.
// lastTerm and lastIndex identify the candidate's last entry.
func (t *Transport) idForRaft(candidate []byte, lastTerm, lastIndex uint64) []byte {
	r := t.raft.Load()
	if r == nil {
		return candidate
	}
	var voters []raft.ServerID
	for _, s := range servers(r) {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s.ID)
		}
	}
	if len(voters) == 0 || slices.Contains(voters, raft.ServerID(candidate)) {
		return candidate
	}
	const denial = "denying a candidate that is no known voter"
	// A leader will send the missing configuration, and an unknown server must not depose it.
	if _, leader := r.LeaderWithID(); leader != "" {
		t.logElection(denial, string(candidate), "this server has a leader")
		return candidate
	}
	// Only a better log can hold a newer configuration. A server that has missed its own removal has a
	// worse one. Raft would deny it too, but only after it has entered the candidate's term.
	var last raft.Log
	if err := t.logs.GetLog(r.LastIndex(), &last); err != nil { // it also knows a snapshot's last entry
		t.logElection(denial, string(candidate), "this server cannot read its last entry")
		return candidate
	}
	if cmp.Or(cmp.Compare(lastTerm, last.Term), cmp.Compare(lastIndex, last.Index)) <= 0 {
		t.logElection(denial, string(candidate), "its log is no better")
		return candidate
	}
	t.logElection("treating a candidate as a voter", string(candidate), "its log is better")
	return []byte(voters[0])
}

// awaitRemovalCommit blocks while req has an uncommitted entry that removes its receiver. With that
// entry, the receiver would be no candidate, and would deny its vote to every server without it. If
// the leader then failed, a majority that needs the receiver could elect no successor.
//
// The commit does not wait for this request, because Raft no longer counts the receiver.
func (t *Transport) awaitRemovalCommit(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	var removal uint64
	for _, entry := range req.Entries {
		// A leader sends nothing to a server that was removed in an earlier term.
		if entry.Type != raft.LogConfiguration || entry.Term != req.Term {
			continue
		}
		remaining := raft.DecodeConfiguration(entry.Data).Servers
		if !slices.ContainsFunc(remaining, func(s raft.Server) bool { return s.ID == id }) {
			removal = entry.Index
		}
	}
	if removal == 0 {
		return nil
	}
	for {
		committed := t.raft.Load().CommitIndex() >= removal // read first: it may be a successor's index
		if !t.isLeader(req.Term) {
			return errDeposed
		}
		if committed {
			return nil
		}
		select {
		case <-time.After(pollInterval):
		case <-t.quit:
			return raft.ErrTransportShutdown
		}
	}
}
