package raftgroup

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
	"github.com/berth/berth/raftnode/internal/consensus/termprobe"
)

// This file has the steps of a term probe. docs/internals/leases.md#term-probes has its rules.

// ReadIndex is a log index from which a server may serve the reads that arrived before it was
// requested. The leader of Term has committed the entry at Index in that term.
type ReadIndex struct{ Index, Term uint64 }

// ReportTerm returns this server's report for a term probe. It waits for no write.
func (g *Group) ReportTerm() termprobe.Report {
	if g.failover.abstains() { // P4
		return termprobe.Report{}
	}
	return termprobe.Report{Server: g.config.Server, Term: g.raft.CurrentTerm()}
}

// CommitReadIndex returns a read index after a leadership check.
func (g *Group) CommitReadIndex(ctx context.Context) (ReadIndex, error) {
	check, err := g.CheckLeadership(ctx, 0)
	if err != nil {
		return ReadIndex{}, err
	}
	return ReadIndex{Index: check.Index, Term: check.Tenure.Term}, nil
}

// ProbeReadIndex returns a read index after a term probe or, if that fails, a leadership check.
// caller is the report of the follower that has the reads, or zero.
func (g *Group) ProbeReadIndex(ctx context.Context, caller termprobe.Report) (ReadIndex, error) {
	if at, ok := g.probe(ctx, caller); ok {
		return at, nil
	}
	return g.CommitReadIndex(ctx)
}

func (g *Group) probe(ctx context.Context, caller termprobe.Report) (ReadIndex, bool) {
	t := g.Tenure()
	if t == nil || g.poller.Term == nil {
		return ReadIndex{}, false
	}

	// P2: the term is read last. If it is still the tenure's, so are the index and the voters.
	// In another order, the index could be a successor's, and a follower would commit the wrong entry (P5).
	at := ReadIndex{Index: g.raft.CommitIndex(), Term: t.Term}
	tally := termprobe.NewTally(t.Term, g.voters())
	if !tally.Add(g.ReportTerm()) {
		return ReadIndex{}, false
	}

	if !g.willPublish(at.Index) {
		return ReadIndex{}, false
	}
	tally.Add(caller) // with three voters, that makes a majority
	return at, g.poller.Confirm(ctx, tally)
}

// willPublish reports whether a view will reach a committed index without another entry. Only
// commands advance views, so that is not so after a change of servers, for example.
func (g *Group) willPublish(index uint64) bool {
	if g.View().Index >= index {
		return true
	}
	var entry raft.Log
	err := g.trans.LogStore().GetLog(index, &entry)
	return err == nil && entry.Type == raft.LogCommand
}

// LearnCommit passes the leader's read index to this follower's Raft. After a probe, no entry
// brings that news, and the reads would wait for the commit timeout.
func (g *Group) LearnCommit(ctx context.Context, at ReadIndex) {
	g.trans.LearnCommit(ctx, rafttransport.Commit{Term: at.Term, Index: at.Index})
}
