package mutants

// groupMutants returns the mutants that patch the Raft group and its transport.
func groupMutants() []Mutant {
	return []Mutant{
		{
			Name: "own-lease-from-the-proof", About: "a leader counts its own read lease from when its pulse commits, not from before (S8)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_SlowLinks_IsCountedFromTheRequest",
			patches: []patch{{"raftnode/internal/group/readlease.go", "own, ok := p.Tenure.own(p.T0)", "own, ok := p.Tenure.own(g.config.Now())"}},
			Gap:     "an acknowledgement has to be on its way for longer than an election takes: by then the others have stood for one",
		},
		{
			Name: "index-not-awaited", About: "a follower answers before it has what the leader told it to have", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/group/group.go", "return g.Await(ctx, func(v *snapshot.View) bool { return v.Index >= index })", "return g.View(), nil"}},
		},
		{
			Name: "leader-believed", About: "hashicorp/raft's VerifyLeader takes the place of a pulse (S2)", Checkers: append([]string{"owner", "lock", "fence"}, staleRead...),
			Package: "raftnode/internal/group", Test: "TestFaultStaleVerifyLeader",
			patches: []patch{{"raftnode/internal/group/group.go", "	return g.batcher.pulse(ctx, delay)\n", "	t := g.Tenure()\n	if t == nil || g.raft.VerifyLeader().Error() != nil {\n		return Pulse{}, ErrNotLeader\n	}\n	return Pulse{T0: g.config.Now(), Index: g.View().Index, Tenure: t}, nil\n"}},
			Gap:     "an acknowledgement has to be on its way for longer than an election takes; the model finds it, as rule S2 sound",
		},
		{
			Name: "restore-merges", About: "placements stay that are not in the snapshot which takes the state's place", Checkers: divergence,
			patches: []patch{{"raftnode/internal/group/machine.go", "	m.fsm = fsm.New(v)\n",
				"	e := snapshot.NewEditor(v)\n	for p := range m.view.Load().Placements() {\n		if p.Owner != nil && v.Incarnation(p.Owner.Incarnation) != nil && e.Seek(p.Identity).Phase == 0 {\n			e.Put(p.Entry)\n		}\n	}\n	v = e.Publish()\n	m.fsm = fsm.New(v)\n"}},
		},
		{
			Name: "unknown-is-refused", About: "an outcome that is not known is told as a refusal", Checkers: wrongResult,
			patches: []patch{{"raftnode/internal/group/batch.go", "unknown := &UnknownError{Term: next.tenure.Term, Err: err}", "unknown := ErrNotLeader"}},
		},
		{
			Name: "epochs-by-the-clock", About: "epochs are what the leader's clock shows, and not the log's index", Checkers: []string{"owner", "lock", "fence"},
			patches: []patch{
				{"raftnode/internal/group/batch.go", "Time: next.tenure.Time(v)}", "Time: uint64(b.now() / 1e6)}"},
				{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.place", "m.entry.batch.Time%placement.GenerationIndexes, m.place"},
			},
		},
		{
			Name: "heartbeats-fast", About: "heartbeats do not go through Raft's own goroutine (hashicorp/raft#695)", Checkers: lostCommit,
			Package: "raftnode/internal/group", Test: "TestFault695_HeartbeatsWaitForTheDisk",
			patches: []patch{{"raftnode/internal/group/transport.go", "func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}", "func (t *transport) SetHeartbeatHandler(f func(raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(f) }"}},
			Gap:     "a new leader's heartbeat has to come between two steps of the old one's goroutine",
		},
		{
			Name: "commit-behind-the-message", About: "hashicorp/raft: a follower takes its log for committed as far as the leader's is, whatever the message brought", Checkers: lostCommit,
			Package: "raftnode/internal/group", Test: "TestFaultCommitBehindTheMessage",
			patches: []patch{{"raftnode/internal/group/transport.go", "	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))\n", ""}},
			Gap:     "a deposed leader that has an entry of its own has to hear a message first that was made before the next leader's first commit, and sent behind it",
		},
		{
			Name: "sent-when-deposed", About: "hashicorp/raft: a leader that is deposed while it reads its log sends what it read", Checkers: lostCommit,
			Package: "raftnode/internal/group", Test: "TestFaultMessageOfTwoLeaders",
			patches: []patch{{"raftnode/internal/group/transport.go", "	if !t.leads(req.Term) {", "	if false {"}},
			Gap:     "the next leader has to write to the log between two entries that the old one reads",
		},
	}
}
