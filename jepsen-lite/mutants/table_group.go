package mutants

// groupMutants returns the mutants that patch the Raft group and its transport.
func groupMutants() []Mutant {
	return []Mutant{
		{
			Name: "own-lease-from-the-proof", About: "the leader counts its own read lease from the commit of a pulse instead of its proposal (S8)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_MeasuredFromRequest",
			patches: []patch{{"raftnode/internal/raftgroup/readlease.go", "own, ok := p.Tenure.ownLease(p.T0)", "own, ok := p.Tenure.ownLease(g.config.Now())"}},
			Gap:     "an acknowledgment must be delayed for longer than an election takes, and by then the followers have started one",
		},
		{
			Name: "index-not-awaited", About: "a follower serves a read before it has applied the read index", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/read/readindex.go", "AwaitIndex(ctx, index)", "AwaitIndex(ctx, min(index, 0))"}},
		},
		{
			Name: "leader-believed", About: "hashicorp/raft's VerifyLeader replaces the pulse (S2)", Checkers: append([]string{"owner", "lock", "fence"}, staleRead...),
			Package: "raftnode/internal/raftgroup", Test: "TestFault_StaleVerifyLeader",
			patches: []patch{{"raftnode/internal/raftgroup/group.go", "	return g.batcher.checkLeadership(ctx, delay)\n", "	t := g.Tenure()\n	if t == nil || g.raft.VerifyLeader().Error() != nil {\n		return LeadershipCheck{}, ErrNotLeader\n	}\n	return LeadershipCheck{T0: g.config.Now(), Index: g.View().Index, Tenure: t}, nil\n"}},
			Gap:     "an acknowledgment must be delayed for longer than an election takes; the model checker detects it, as rule S2 sound",
		},
		{
			Name: "restore-merges", About: "restoring a snapshot keeps placements that are not in it", Checkers: divergence,
			patches: []patch{{"raftnode/internal/raftgroup/machine.go", "	m.fsm = fsm.New(v)\n",
				"	e := snapshot.NewEditor(v)\n	for p := range m.view.Load().Placements() {\n		if p.Owner != nil && v.Incarnation(p.Owner.Incarnation) != nil && e.Seek(p.Identity).Phase == 0 {\n			e.Put(p.Entry)\n		}\n	}\n	v = e.Publish()\n	m.fsm = fsm.New(v)\n"}},
		},
		{
			Name: "unknown-is-refused", About: "an unknown outcome is reported as a rejection", Checkers: wrongResult,
			patches: []patch{{"raftnode/internal/raftgroup/batch.go", "unknown := &UnknownError{Term: next.tenure.Term, Err: err}", "unknown := ErrNotLeader"}},
		},
		{
			Name: "epochs-by-the-clock", About: "epochs come from the leader's clock instead of the log index", Checkers: []string{"owner", "lock", "fence"},
			patches: []patch{
				{"raftnode/internal/raftgroup/batch.go", "Time: next.tenure.Time(v)}", "Time: uint64(b.now() / 1e6)}"},
				{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.position", "m.entry.batch.Time%placement.GenerationIndexes, m.position"},
			},
		},
		{
			Name: "heartbeats-fast", About: "heartbeats bypass Raft's main goroutine (hashicorp/raft#695)", Checkers: lostCommit,
			Package: "raftnode/internal/rafttransport", Test: "TestFault695_NoHeartbeatFastPath",
			patches: []patch{{"raftnode/internal/rafttransport/transport.go", "func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}", "func (t *Transport) SetHeartbeatHandler(f func(raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(f) }"}},
			Gap:     "the new leader's heartbeat must arrive between two steps of the old leader's main goroutine",
		},
		{
			Name: "commit-behind-the-message", About: "hashicorp/raft: a follower adopts the leader's commit index even beyond the entries of the request", Checkers: lostCommit,
			Package: "raftnode/internal/rafttransport", Test: "TestFault_CommitBeyondMessage",
			patches: []patch{{"raftnode/internal/rafttransport/transport.go", "	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))\n", ""}},
			Gap:     "a deposed leader with an uncommitted entry must first receive a request that was built before the new leader's first commit and sent after it",
		},
		{
			Name: "sent-when-deposed", About: "hashicorp/raft: a leader that is deposed while it reads its log sends the entries that it read", Checkers: lostCommit,
			Package: "raftnode/internal/rafttransport", Test: "TestFault_MessageOfTwoLeaders",
			patches: []patch{{"raftnode/internal/rafttransport/transport.go", "	if !t.isLeader(req.Term) {", "	if false {"}},
			Gap:     "the new leader must write to the log between two reads of the old leader",
		},
	}
}
