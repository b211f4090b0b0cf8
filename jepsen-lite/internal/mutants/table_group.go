package mutants

// groupMutants returns the mutants that patch the Raft group and its transport.
func groupMutants() []Mutant {
	return []Mutant{
		{
			Name:     "own-lease-from-the-proof",
			About:    "the leader counts its own read lease from the commit of a pulse instead of its proposal (S8)",
			Checkers: staleRead,
			Package:  "raftnode", Test: "TestReadLease_MeasuredFromRequest",
			patches: []patch{{
				"raftnode/internal/consensus/raftgroup/readlease.go",
				"own, ok := p.Tenure.ownLease(p.T0)",
				"own, ok := p.Tenure.ownLease(g.config.Now())",
			}},
			Gap: "an acknowledgment must be delayed for longer than an election takes, and by then the followers have started one",
		},
		{
			Name: "index-not-awaited", About: "a follower serves a read before it has applied the read index", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/peers/read/readindex.go", "AwaitIndex(ctx, index)", "AwaitIndex(ctx, min(index, 0))"}},
		},
		{
			Name:     "leader-believed",
			About:    "hashicorp/raft's VerifyLeader replaces the pulse (S2)",
			Checkers: append([]string{"owner", "lock", "fence"}, staleRead...),
			Package:  "raftnode/internal/consensus/raftgroup", Test: "TestFault_StaleVerifyLeader",
			patches: []patch{{
				"raftnode/internal/consensus/raftgroup/group.go",
				"	return g.batcher.checkLeadership(ctx, delay)\n",
				"	t := g.Tenure()\n	if t == nil || g.raft.VerifyLeader().Error() != nil {\n		return LeadershipCheck{}, ErrNotLeader\n	}\n	return LeadershipCheck{T0: g.config.Now(), Index: g.View().Index, Tenure: t}, nil\n",
			}},
			Gap: "an acknowledgment must be delayed for longer than an election takes; the model checker detects it, as rule S2 sound",
		},
		{
			Name: "restore-merges", About: "restoring a snapshot keeps placements that are not in it", Checkers: divergence,
			patches: []patch{{"raftnode/internal/consensus/raftgroup/machine.go", "	m.fsm = fsm.New(v)\n",
				"	e := snapshot.NewEditor(v)\n	for p := range m.view.Load().Placements() {\n		if p.Owner != nil && v.Incarnation(p.Owner.Incarnation) != nil && e.Seek(p.Identity).Phase == 0 {\n			e.Put(p.Entry)\n		}\n	}\n	v = e.Publish()\n	m.fsm = fsm.New(v)\n"}},
		},
		{
			Name: "unknown-is-refused", About: "an unknown outcome is reported as a rejection", Checkers: wrongResult,
			patches: []patch{{
				"raftnode/internal/consensus/raftgroup/batch.go",
				"unknown := &UnknownError{Term: next.tenure.Term, Err: err}",
				"unknown := ErrNotLeader",
			}},
		},
		{
			Name:     "epochs-by-the-clock",
			About:    "epochs come from the leader's clock instead of the log index",
			Checkers: []string{"owner", "lock", "fence"},
			patches: []patch{
				{"raftnode/internal/consensus/raftgroup/batch.go", "Time: next.tenure.Time(v)}", "Time: uint64(b.now() / 1e6)}"},
				{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.position", "m.entry.batch.Time%placement.GenerationIndexes, m.position"},
			},
		},
		{
			Name: "heartbeats-fast", About: "heartbeats bypass Raft's main goroutine (hashicorp/raft#695)", Checkers: lostCommit,
			Package: "raftnode/internal/consensus/rafttransport", Test: "TestFault695_NoHeartbeatFastPath",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/transport.go",
				"func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}",
				"func (t *Transport) SetHeartbeatHandler(f func(raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(f) }",
			}},
			Gap: "the new leader's heartbeat must arrive between two steps of the old leader's main goroutine",
		},
		{
			Name:     "commit-behind-the-message",
			About:    "hashicorp/raft: a follower adopts the leader's commit index even beyond the entries of the request",
			Checkers: lostCommit,
			Package:  "raftnode/internal/consensus/rafttransport", Test: "TestFault_CommitBeyondMessage",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/transport.go",
				"	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))\n",
				"",
			}},
			Gap: "a deposed leader with an uncommitted entry must first receive a request that was built before the new leader's first commit and sent after it",
		},
		{
			Name:     "sent-when-deposed",
			About:    "hashicorp/raft: a leader that is deposed while it reads its log sends the entries that it read",
			Checkers: lostCommit,
			Package:  "raftnode/internal/consensus/rafttransport", Test: "TestFault_MessageOfTwoLeaders",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/transport.go",
				"	if !t.isLeader(req.Term) {",
				"	if false {",
			}},
			Gap: "the new leader must write to the log between two reads of the old leader",
		},
		{
			Name:     "new-voter-denied",
			About:    "hashicorp/raft: a server denies a candidate whose promotion it has missed",
			Checkers: []string{"progress"},
			Package:  "raftnode", Test: "TestMajority_ElectsAfterMissedChanges",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/election.go",
				"	return []byte(voters[0])\n",
				"	return candidate\n",
			}},
			Gap: "the seeds with a missed replacement, which detect it, come after those that are tried on mutants",
		},
		{
			Name:     "removed-server-admitted",
			About:    "an unknown candidate with a worse log raises a server's term",
			Checkers: []string{"progress"},
			Package:  "raftnode/internal/consensus/rafttransport", Test: "TestVote_UnknownCandidate",
			patches: []patch{{
				"raftnode/internal/consensus/rafttransport/election.go",
				"cmp.Compare(lastIndex, last.Index)) <= 0",
				"cmp.Compare(lastIndex, last.Index)) == 0",
			}},
			Gap: "a removed server must skip its pre-vote, and it costs only one more election",
		},
		{
			Name:     "removal-sent-early",
			About:    "hashicorp/raft: a server gets its own removal before that is committed",
			Checkers: []string{"progress"},
			Package:  "raftnode/internal/consensus/rafttransport", Test: "TestElection_AfterInterruptedRemoval",
			patches: []patch{{"raftnode/internal/consensus/rafttransport/election.go", "removal = entry.Index", "removal = 0"}},
			Gap:     "the leader must fail when only that server has the entry, and never return",
		},
	}
}
