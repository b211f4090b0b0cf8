package mutants

// nodeMutants returns the mutants that patch the server's read path.
func nodeMutants() []Mutant {
	const (
		readIndex = "raftnode/internal/peers/read/readindex.go"
		readLease = "raftnode/internal/peers/read/readlease.go"
		poller    = "raftnode/internal/consensus/termprobe/poller.go"
		tally     = "raftnode/internal/consensus/termprobe/tally.go"
		group     = "raftnode/internal/consensus/raftgroup"
	)
	return []Mutant{
		{
			Name: "stale-reads", About: "servers serve reads from their local state without a read index", Checkers: staleRead,
			patches: []patch{{
				readIndex,
				"	lastErr := error(raftgroup.ErrNotLeader)\n	for {\n",
				"	lastErr := error(raftgroup.ErrNotLeader)\n	for {\n		if g := b.group(); g != nil {\n			return g.View(), nil\n		}\n",
			}},
		},
		{
			Name: "no-pulse-for-reads", About: "the leader serves reads without confirming its leadership", Checkers: staleRead,
			patches: []patch{{
				readIndex,
				"	// Only an entry renews the leader's own lease",
				"	if g != nil {\n		return g.View().Index, nil\n	}\n	// Only an entry renews the leader's own lease",
			}},
		},
		{
			Name:     "proof-reused",
			About:    "a read uses a leadership confirmation that was requested before the read arrived (etcd#20418)",
			Checkers: staleRead,
			patches: []patch{
				{readIndex, "		s.next = nil\n		if r == nil {", "		if r == nil {"},
				{
					readIndex,
					"		cancel()\n		close(r.done)\n",
					"		cancel()\n		b.mu.Lock()\n		s.next = nil\n		b.mu.Unlock()\n		close(r.done)\n",
				},
			},
		},
		{
			Name: "probe-before-the-read", About: "a lookup uses a term probe that began before it arrived (P1)", Checkers: staleRead,
			patches: []patch{{
				poller,
				"	first, rest, ok := p.plan(t)\n	if !ok {",
				"	first, rest, ok := p.plan(t)\n	if len(rest) > 0 {\n		return true\n	}\n	if !ok {",
			}},
		},
		{
			Name: "non-voter-confirms", About: "a term probe counts the report of a non-voter (P3)", Checkers: staleRead,
			Package: group, Test: "TestProbe_NonVoterConfirmsNothing",
			patches: []patch{{
				tally,
				"	if i < 0 {\n		return false\n",
				"	if i < 0 {\n		t.missing--\n		return true\n",
			}},
			Gap: "a server is a non-voter only while it catches up, and must then be cut off together with the leader; the model checker finds it, as rule P3 voter",
		},
		{
			Name: "term-not-compared", About: "a term probe counts a voter that has entered a later term (P3)", Checkers: staleRead,
			Package: group, Test: "TestProbe_DeposedLeaderFails",
			patches: []patch{{tally, "	if r.Term != t.term {", "	if r.Term == 0 {"}},
			Gap:     "a voter that responds to a probe also responds to the next heartbeat, which deposes the leader; the model checker finds it, as rule P3 term",
		},
		{
			Name:     "lease-from-the-answer",
			About:    "a read lease is measured from the response instead of the request (H1)",
			Checkers: staleRead,
			patches: []patch{{
				readLease,
				"	r.lastRefusal = \"\"\n	g.Hold",
				"	r.lastRefusal = \"\"\n	l.Expiry = r.config.Now().Add(time.Duration(resp.ReadLease))\n	g.Hold",
			}},
		},
		{
			Name:     "holder-over-restarts",
			About:    "a restarted server keeps its read-lease holder ID, so the leader still counts what it had published before the restart (H5)",
			Checkers: staleRead,
			Package:  "raftnode", Test: "TestReadLease_RestartedServerIsNewHolder",
			patches: []patch{{readLease, "max(1, rand.Uint64())", "rand.Uint64()&0 + uint64(c.Name[len(c.Name)-1])"}},
			Gap:     "an acknowledgement from before the restart must arrive when the restarted server already has a lease but has not yet published as much; the model checker finds it, as rule S5 incarnation",
		},
	}
}
