package mutants

// libraryMutants returns the mutants that patch hashicorp/raft.
func libraryMutants() []Mutant {
	return []Mutant{
		{
			Name: "commit-by-one", About: "hashicorp/raft: an entry is committed when the fastest server has it", Checkers: lostCommit,
			raft: []patch{{"commitment.go", "matched[(len(matched)-1)/2]", "matched[len(matched)-1]"}},
		},
		{
			Name: "vote-without-log", About: "hashicorp/raft: a vote is given without a look at the candidate's log", Checkers: lostCommit,
			raft: []patch{
				{"raft.go", "if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote", "if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote"},
				{"raft.go", "if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote", "if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote"},
				{"raft.go", "if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote", "if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote"},
				{"raft.go", "if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote", "if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote"},
			},
		},
		{
			Name: "log-not-matched", About: "hashicorp/raft: entries are taken without a look at the one before them", Checkers: lostCommit,
			raft: []patch{{"raft.go", "		if a.PrevLogTerm != prevLogTerm {\n", "		if false && a.PrevLogTerm != prevLogTerm {\n"}},
		},
		{
			Name: "suffix-kept", About: "hashicorp/raft: entries of a former leader stay where the new one has others", Checkers: lostCommit,
			raft: []patch{{"raft.go", "			if entry.Term != storeEntry.Term {\n", "			if false && entry.Term != storeEntry.Term {\n"}},
		},
		{
			Name: "old-leader-heard", About: "hashicorp/raft: entries are taken from the leader of a term that is over", Checkers: lostCommit,
			raft: []patch{{"raft.go", "	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		return\n	}\n\n	// Increase", "	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		resp.Term = a.Term\n	}\n\n	// Increase"}},
		},
		{
			Name: "commit-of-old-terms", About: "hashicorp/raft: an entry of a former term is committed by being counted", Checkers: lostCommit,
			Package: "raftnode/internal/group", Test: "TestRaft_EntryOfAFormerTerm_IsNotCommittedByItself",
			raft: []patch{{"commitment.go", "quorumMatchIndex > c.commitIndex && quorumMatchIndex >= c.startIndex", "quorumMatchIndex > c.commitIndex"}},
			Gap:  "it takes three leaders one after the other, of which the first and the last are one server, each cut off at its moment",
		},
		{
			Name: "double-vote", About: "hashicorp/raft: a server votes for everybody who asks in a term", Checkers: lostCommit,
			Seeds: 300, // one of forty finds it
			raft:  []patch{{"raft.go", "if lastVoteTerm == req.Term && lastVoteCandBytes != nil {", "if false && lastVoteTerm == req.Term && lastVoteCandBytes != nil {"}},
		},
	}
}
