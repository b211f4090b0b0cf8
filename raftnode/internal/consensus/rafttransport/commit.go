package rafttransport

import (
	"context"

	"github.com/hashicorp/raft"
)

// commitNews holds what [Transport.LearnCommit] needs to know of the appends. Only the goroutine that
// delivers requests uses it.
type commitNews struct {
	delivered Commit // the term of the latest append, and the index that it reached
	awaited   Commit // a committed entry that had not arrived yet
}

// pass records an append on its way to Raft. If it brings the awaited entry, it also brings its commit.
func (n *commitNews) pass(req *raft.AppendEntriesRequest) {
	n.delivered = Commit{Term: req.Term, Index: req.PrevLogEntry + uint64(len(req.Entries))}
	if n.hasDelivered(n.awaited) {
		req.LeaderCommitIndex = max(req.LeaderCommitIndex, n.awaited.Index)
	}
}

func (n *commitNews) hasDelivered(c Commit) bool {
	return n.delivered.Term == c.Term && n.delivered.Index >= c.Index
}

// LearnCommit tells this follower's Raft that the leader of c.Term has committed its own entry at
// c.Index. If the entry has arrived, Raft gets the empty append that this leader sends after its next
// commit timeout. Otherwise the append with the entry carries the news. Either is a message that the
// leader could have sent, and Raft checks it against its log.
func (t *Transport) LearnCommit(ctx context.Context, c Commit) {
	if t.raft.Load().CommitIndex() >= c.Index {
		return
	}
	select {
	case t.exclusive <- func() { t.deliverCommit(c) }:
	case <-ctx.Done():
	case <-t.quit:
	}
}

// deliverCommit runs on the goroutine that delivers requests. The append does not count as a contact
// with the leader, because it shows nothing about Raft's own connections.
func (t *Transport) deliverCommit(c Commit) {
	contact, current := t.Contact()
	follows := current && contact.Term == c.Term && !t.contacts.ignores(c.Term)
	receivesSnapshot := t.inbound.Load() != nil // Raft takes no request meanwhile
	if !follows || receivesSnapshot {
		return
	}
	if !t.commits.hasDelivered(c) {
		t.commits.awaited = c
		return
	}
	req := &raft.AppendEntriesRequest{
		RPCHeader: headerOf(contact.Leader), Term: c.Term,
		PrevLogEntry: c.Index, PrevLogTerm: c.Term, LeaderCommitIndex: c.Index,
	}
	delivered := t.commits.delivered // the log may reach further than this append
	t.filterAndDeliver(raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)})
	t.commits.delivered = delivered
}
