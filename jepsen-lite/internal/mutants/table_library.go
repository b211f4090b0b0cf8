package mutants

// libraryMutants returns the mutants that patch hashicorp/raft.
func libraryMutants() []Mutant {
	return []Mutant{
		{
			Name: "commit-by-one", About: "hashicorp/raft commits an entry as soon as one server has it", Checkers: lostCommit,
			raft: []patch{{"commitment.go", "matched[(len(matched)-1)/2]", "matched[len(matched)-1]"}},
		},
		{
			Name: "vote-without-log", About: "hashicorp/raft grants a vote without checking the candidate's log", Checkers: lostCommit,
			raft: []patch{
				{
					"raft.go",
					"if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote",
					"if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote",
				},
				{
					"raft.go",
					"if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote",
					"if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote",
				},
				{
					"raft.go",
					"if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote",
					"if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote",
				},
				{
					"raft.go",
					"if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote",
					"if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote",
				},
			},
		},
		{
			Name:     "log-not-matched",
			About:    "hashicorp/raft appends entries without checking the previous entry's term",
			Checkers: lostCommit,
			raft: []patch{{
				"raft.go",
				"		if a.PrevLogTerm != prevLogTerm {\n",
				"		if false && a.PrevLogTerm != prevLogTerm {\n",
			}},
		},
		{
			Name:     "suffix-kept",
			About:    "hashicorp/raft keeps a previous leader's entries that conflict with the new leader's",
			Checkers: lostCommit,
			raft: []patch{{
				"raft.go",
				"			if entry.Term != storeEntry.Term {\n",
				"			if false && entry.Term != storeEntry.Term {\n",
			}},
		},
		{
			Name: "old-leader-heard", About: "hashicorp/raft accepts entries from the leader of an earlier term", Checkers: lostCommit,
			raft: []patch{{
				"raft.go",
				"	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		return\n	}\n\n	// Increase",
				"	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		resp.Term = a.Term\n	}\n\n	// Increase",
			}},
		},
		{
			Name:     "commit-of-old-terms",
			About:    "hashicorp/raft commits an entry of an earlier term by counting replicas",
			Checkers: lostCommit,
			Package:  "raftnode/internal/consensus/raftgroup", Test: "TestRaft_CommitsOnlyOwnTerm",
			raft: []patch{{
				"commitment.go",
				"quorumMatchIndex > c.commitIndex && quorumMatchIndex >= c.startIndex",
				"quorumMatchIndex > c.commitIndex",
			}},
			Gap: "it needs three successive leaders, the first and third being the same server, each partitioned at just the right time",
		},
		{
			Name: "double-vote", About: "hashicorp/raft grants more than one vote in a term", Checkers: lostCommit,
			Seeds: 300, // about one seed in forty detects it
			raft: []patch{{
				"raft.go",
				"if lastVoteTerm == req.Term && lastVoteCandBytes != nil {",
				"if false && lastVoteTerm == req.Term && lastVoteCandBytes != nil {",
			}},
		},
	}
}
