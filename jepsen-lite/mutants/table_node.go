package mutants

// nodeMutants returns the mutants that patch the server's read path.
func nodeMutants() []Mutant {
	const (
		readIndex = "raftnode/internal/read/readindex.go"
		readLease = "raftnode/internal/read/readlease.go"
	)
	return []Mutant{
		{
			Name: "stale-reads", About: "servers serve reads from their local state without a read index", Checkers: staleRead,
			patches: []patch{{readIndex, "	lastErr := error(raftgroup.ErrNotLeader)\n	for {\n", "	lastErr := error(raftgroup.ErrNotLeader)\n	for {\n		if g := b.group(); g != nil {\n			return g.View(), nil\n		}\n"}},
		},
		{
			Name: "no-pulse-for-reads", About: "the leader serves reads without confirming its leadership", Checkers: staleRead,
			patches: []patch{{readIndex, "		p, err := g.CheckLeadership(ctx, 0)\n		return p.Index, err\n", "		return g.View().Index, nil\n"}},
		},
		{
			Name: "proof-reused", About: "a read uses a leadership confirmation that was requested before the read arrived (etcd#20418)", Checkers: staleRead,
			patches: []patch{
				{readIndex, "		b.next = nil\n		if r == nil {", "		if r == nil {"},
				{readIndex, "		cancel()\n		close(r.done)\n", "		cancel()\n		b.mu.Lock()\n		b.next = nil\n		b.mu.Unlock()\n		close(r.done)\n"},
			},
		},
		{
			Name: "lease-from-the-answer", About: "a read lease is measured from the response instead of the request (H1)", Checkers: staleRead,
			patches: []patch{{readLease, "	r.lastRefusal = \"\"\n	g.Hold", "	r.lastRefusal = \"\"\n	l.Expiry = r.config.Now().Add(time.Duration(resp.ReadLease))\n	g.Hold"}},
		},
		{
			Name: "holder-over-restarts", About: "a restarted server keeps its read-lease holder ID, so the leader still counts what it had published before the restart (H5)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_RestartedServerIsNewHolder",
			patches: []patch{{readLease, "max(1, rand.Uint64())", "rand.Uint64()&0 + uint64(c.Name[len(c.Name)-1])"}},
			Gap:     "an acknowledgement from before the restart must arrive when the restarted server already has a lease but has not yet published as much; the model checker finds it, as rule S5 incarnation",
		},
	}
}
