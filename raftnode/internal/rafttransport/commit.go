package rafttransport

import (
	"context"

	"github.com/hashicorp/raft"
)

// LearnCommit tells this follower's Raft that the leader of c.Term has committed its own entry at
// c.Index. It delivers the empty append that this leader sends after its next commit timeout, so to
// Raft it is a message that arrives twice. It does nothing if the entry has not arrived yet.
func (t *Transport) LearnCommit(ctx context.Context, c Commit) {
	r := t.raft.Load()
	if r.CommitIndex() >= c.Index {
		return
	}
	if r.LastIndex() < c.Index {
		// Raft may be writing the entry. Without the entry, it would reject the append and log a warning.
		if t.awaitIdle(ctx) != nil || r.LastIndex() < c.Index {
			return
		}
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
	req := &raft.AppendEntriesRequest{
		RPCHeader: headerOf(contact.Leader), Term: c.Term,
		PrevLogEntry: c.Index, PrevLogTerm: c.Term, LeaderCommitIndex: c.Index,
	}
	t.filterAndDeliver(raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)})
}
