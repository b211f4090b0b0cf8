package mutants

// storageMutants returns the mutants that patch the snapshot format and the data directory.
func storageMutants() []Mutant {
	return []Mutant{
		{
			Name:     "published-changes",
			About:    "the editor keeps modifying memory that a published view references",
			Checkers: append([]string{"requests"}, divergence...),
			patches:  []patch{{"snapshot/editor.go", "	v := e.v\n	e.v.gen++\n", "	v := e.v\n"}},
		},
		{
			Name:     "vote-in-two-steps",
			About:    "the term and the candidate of a vote are written separately (hashicorp/raft#661)",
			Checkers: lostCommit,
			Package:  "raftnode/internal/consensus/storage", Test: "TestVoteStore_VoteIsAtomic",
			patches: []patch{{"raftnode/internal/consensus/storage/vote.go", "if string(key) == voteTerm {", "if false {"}},
			Gap:     "a server must be killed between the two writes and get another vote request in the same election",
		},
		{
			Name: "vote-forgotten", About: "the vote is not written to disk", Checkers: lostCommit,
			Package: "raftnode/internal/consensus/storage", Test: "TestVoteStore_FlippedByte",
			patches: []patch{{
				"raftnode/internal/consensus/storage/vote.go",
				"	err := s.guard.write(\"write vote\", func() error {\n",
				"	err := s.guard.write(\"write vote\", func() error {\n		if string(key) == voteCand {\n			return nil\n		}\n",
			}},
			Gap: "a server must be killed, restart and get another vote request in the same election",
		},
		{
			Name: "vote-without-term", About: "a vote does not store the term that was deferred to it", Checkers: lostCommit,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestVote_TermIsDurableBeforeResponse",
			patches: []patch{{"raftnode/internal/consensus/storage/vote.go", "			next[currentTerm] = s.pending\n", ""}},
			Gap:     "a server must vote, restart and then hear from the previous leader first",
		},
		{
			Name: "denied-vote-without-term", About: "a server that denies its vote does not store the new term", Checkers: lostCommit,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestVote_TermIsDurableBeforeResponse",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/vote.go",
				"	s.voting = false\n	s.flushLocked()\n",
				"	s.voting = false\n",
			}},
			Gap: "a server must deny the winner its vote, restart and then hear from the previous leader first",
		},
		{
			Name:     "no-sync",
			About:    "neither log entries nor votes are synced to disk",
			Scenario: "power-loss",
			Checkers: lostWrite, Refusal: "is corrupt",
			patches: []patch{
				{"raftnode/internal/consensus/storage/bolt.go", "&bbolt.Options{\n", "&bbolt.Options{\n\t\tNoSync: true,\n"},
				{"raftnode/internal/consensus/storage/log.go", "BoltOptions: options", "BoltOptions: options, NoSync: true"},
				{"raftnode/internal/consensus/storage/journal.go", "err = j.file.Sync()", "err = nil"},
			},
		},
		{
			Name:     "journal-not-synced",
			About:    "an append returns without syncing the journal",
			Scenario: "power-loss",
			Checkers: lostWrite, Refusal: "is corrupt",
			patches: []patch{{
				"raftnode/internal/consensus/storage/journal.go",
				"		err = j.file.Sync()\n",
				"		if payload == nil {\n			err = j.file.Sync()\n		}\n",
			}},
		},
		{
			Name: "commit-before-sync", About: "the leader counts its own copy of an entry before it is synced", Checkers: lostWrite,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestAsyncLog_CommitWaitsForLeader",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/transport.go",
				"t.async.awaitSync(req.PrevLogEntry + uint64(len(req.Entries)))",
				"nil",
			}},
			Gap: "the leader must lose power during the sync, and the only follower with the entry must miss the next election",
		},
		{
			Name: "deposed-before-sync", About: "a deposed leader acknowledges an entry that it has not synced", Checkers: lostWrite,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestAsyncLog_DeposedLeaderSyncsFirst",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/receive.go",
				"t.async.awaitSync(wholeLog)",
				"t.async.awaitSync(0)",
			}},
			Gap: "a successor commits only with an entry of its own, whose write waits for the earlier sync",
		},
		{
			Name: "alone-before-sync", About: "a leader without other voters does not wait for its sync", Checkers: lostWrite,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestAsyncLog_LastFollowerIsRemoved",
			patches: []patch{{"raftnode/internal/consensus/rafttransport/asynclog.go", " && s.ID != raft.ServerID(t.config.Server)", ""}},
			Gap:     "the scenarios with power losses have several voters",
		},
		{
			Name: "no-directory-sync", About: "directories are never synced", Scenario: "power-loss", Checkers: lostWrite,
			patches: []patch{{
				"raftnode/internal/consensus/storage/dir.go",
				"	err = f.Sync()\n	return errors.Join",
				"	return errors.Join",
			}},
		},
		{
			Name: "failed-sync-ignored", About: "an append ignores a failed sync of the journal", Checkers: lostWrite,
			Package: "raftnode/internal/consensus/storage", Test: "TestJournal_DiskErrorFailsAppend",
			patches: []patch{{"raftnode/internal/consensus/storage/journal.go", "err = j.file.Sync()", "_ = j.file.Sync()"}},
			Gap:     "disks do not fail in the simulation; in bad-disks the journal is flushed to bbolt within a second, where the sync also fails and stops the server, so power would have to be lost before that",
		},
	}
}
