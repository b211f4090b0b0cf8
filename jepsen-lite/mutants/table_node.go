package mutants

// nodeMutants returns the mutants that patch the server's read path and its wiring.
func nodeMutants() []Mutant {
	return []Mutant{
		{
			Name: "stale-reads", About: "servers answer from what they have, without a proof that it is the newest", Checkers: staleRead,
			patches: []patch{{"raftnode/reads.go", "	last := error(group.ErrNotLeader)\n	for {\n", "	last := error(group.ErrNotLeader)\n	for {\n		if g := r.node.group(); g != nil {\n			return g.View(), nil\n		}\n"}},
		},
		{
			Name: "no-pulse-for-reads", About: "who believes to lead answers reads without a pulse", Checkers: staleRead,
			patches: []patch{{"raftnode/reads.go", "		p, err := g.Pulse(ctx, 0)\n		return p.Index, err\n", "		return g.View().Index, nil\n"}},
		},
		{
			Name: "proof-reused", About: "a read takes a proof of leadership that was asked for before it came (etcd#20418)", Checkers: staleRead,
			patches: []patch{
				{"raftnode/reads.go", "		r.next = nil\n		if now == nil {", "		if now == nil {"},
				{"raftnode/reads.go", "		cancel()\n		close(now.done)\n", "		cancel()\n		r.mu.Lock()\n		r.next = nil\n		r.mu.Unlock()\n		close(now.done)\n"},
			},
		},
		{
			Name: "lease-from-the-answer", About: "a read lease is counted from the answer, and not from the request (H1)", Checkers: staleRead,
			patches: []patch{{"raftnode/holding.go", "	h.told = \"\"\n	g.Hold", "	h.told = \"\"\n	l.Expiry = h.node.config.Seams.Now().Add(time.Duration(resp.ReadLease))\n	g.Hold"}},
		},
		{
			Name: "holder-over-restarts", About: "a server that starts again goes on as the holder of read leases that it was, and what it had published then counts (H5)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_ServerStartsAgain_IsAnotherHolder",
			patches: []patch{{"raftnode/holding.go", "max(1, rand.Uint64())", "rand.Uint64()&0 + uint64(n.config.Name[len(n.config.Name)-1])"}},
			Gap:     "an acknowledgement of the former life has to arrive when the next one has a lease already, and not yet published as much; the model finds it, as rule S5 incarnation",
		},
	}
}
