package mutants

// storageMutants returns the mutants that patch the snapshot format and the data directory.
func storageMutants() []Mutant {
	return []Mutant{
		{
			Name: "published-changes", About: "a state that was published shares its memory with the one that goes on", Checkers: append([]string{"requests"}, divergence...),
			patches: []patch{{"snapshot/editor.go", "	v := e.v\n	e.v.gen++\n", "	v := e.v\n"}},
		},
		{
			Name: "vote-in-two-steps", About: "the term of a vote and its candidate are written one after the other (hashicorp/raft#661)", Checkers: lostCommit,
			Package: "raftnode/internal/storage", Test: "TestVoteStore_CrashBetweenTermAndCandidate_LeavesTheOldVote",
			patches: []patch{{"raftnode/internal/storage/vote.go", "if string(key) == voteTerm {", "if false {"}},
			Gap:     "a server has to be killed between the two writes, and be asked again within one election",
		},
		{
			Name: "vote-forgotten", About: "the vote is not written to the disk", Checkers: lostCommit,
			Package: "raftnode/internal/storage", Test: "TestVoteStore_FlippedByte_IsRefusedOrHarmless",
			patches: []patch{{"raftnode/internal/storage/vote.go", "	err := s.guard.write(\"write vote\", func() error {\n", "	err := s.guard.write(\"write vote\", func() error {\n		if string(key) == voteCand {\n			return nil\n		}\n"}},
			Gap:     "a server has to be killed, start, and be asked again within one election",
		},
		{
			Name: "no-sync", About: "neither entries nor votes are synced to the disk", Scenario: "power-loss", Checkers: lostWrite, Refusal: "is corrupt",
			patches: []patch{
				{"raftnode/internal/storage/bolt.go", "&bbolt.Options{\n", "&bbolt.Options{\n\t\tNoSync: true,\n"},
				{"raftnode/internal/storage/log.go", "BoltOptions: options", "BoltOptions: options, NoSync: true"},
				{"raftnode/internal/storage/journal.go", "err = j.file.Sync()", "err = nil"},
			},
		},
		{
			Name: "journal-not-synced", About: "an append does not wait for the sync of the journal", Scenario: "power-loss", Checkers: lostWrite, Refusal: "is corrupt",
			patches: []patch{{"raftnode/internal/storage/journal.go", "		err = j.file.Sync()\n", "		if payload == nil {\n			err = j.file.Sync()\n		}\n"}},
		},
		{
			Name: "no-directory-sync", About: "no directory is synced to the disk", Scenario: "power-loss", Checkers: lostWrite,
			patches: []patch{{"raftnode/internal/storage/dir.go", "	err = f.Sync()\n	return errors.Join", "	return errors.Join"}},
		},
		{
			Name: "failed-sync-ignored", About: "a sync that fails, and that an append waits for, counts as one that did not", Checkers: lostWrite,
			Package: "raftnode/internal/storage", Test: "TestJournal_DiskFails_NothingIsAcknowledged",
			patches: []patch{{"raftnode/internal/storage/journal.go", "err = j.file.Sync()", "_ = j.file.Sync()"}},
			Gap:     "disks do not fail there; nor by bad-disks: what the journal has goes to the log behind it within a second, whose own sync fails as well and ends the server; power would have to be lost before",
		},
	}
}
