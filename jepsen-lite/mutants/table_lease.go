package mutants

// leaseMutants returns the mutants that patch raftnode/lease.
func leaseMutants() []Mutant {
	return []Mutant{
		{
			Name: "barrier-ignores-holders", About: "a removal is complete when the leader sees it, whoever holds a read lease (S5)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/tenure.go", "min(index, t.holders.lowest(now))", "index"}},
		},
		{
			Name: "barrier-of-the-first", About: "a removal is complete when one holder of a read lease has published it, and not all (S5)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/holders.go", "	return h.low\n}\n", "	if len(h.records) == 0 {\n		return everything\n	}\n	high := uint64(0)\n	for _, r := range h.records {\n		high = max(high, r.Low)\n	}\n	return high\n}\n"}},
		},
		{
			Name: "no-wait", About: "a new leader does not wait for the read leases that others granted (S3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/tenure.go", "waitUntil: now.Add(Stretch(s.FormerReadLease))", "waitUntil: now"}},
		},
		{
			Name: "lease-never-ends", About: "a server answers under a read lease that is over (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/readlease.go", " && now < l.Expiry", ""}},
		},
		{
			Name: "floor-ignored", About: "a lease serves a state that is older than its floor (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/readlease.go", "index >= l.Floor && ", ""}},
		},
		{
			Name: "grant-counts-as-ack", About: "a renewal is taken for the holder's word that it has published as much (S5)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/holders.go", "		return old.Low, true\n", "		old.Low, h.dirty = max(old.Low, r.Low), true\n		return old.Low, true\n"}},
		},
		{
			Name: "late-grant-counts", About: "a grant counts that answers an older request (H2)", Checkers: staleRead,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/asking.go", "!a.open || nonce != a.nonce", "!a.open"}},
			Gap:     "a request that is given up is cancelled, and its answer goes with it",
		},
		{
			Name: "no-stretch", About: "clocks are taken to run alike: no lease is stretched", Checkers: append([]string{"owner", "lock", "fence"}, staleRead...),
			patches: []patch{{"raftnode/lease/instant.go", "return d + d/4", "return d"}},
		},
		{
			Name: "foreign-term", About: "a leader that was deposed takes its successor's removals for complete (S6)", Checkers: staleRead,
			Package: "raftnode/lease", Test: "TestTenure_OtherTerm_BarrierStays",
			patches: []patch{{"raftnode/lease/tenure.go", "t.waited && term == t.Term", "t.waited"}},
			Gap:     "the tenure ends as Raft steps down, before an entry of the successor can be there, unless a goroutine stands still; the model finds it, as rule S6 own term",
		},
		{
			Name: "early-expiry", About: "the leader gives members a quarter of the time that it promised them", Checkers: twoOwners,
			patches: []patch{{"raftnode/lease/members.go", "full: Stretch(ttl)", "full: Stretch(ttl) / 4"}},
		},
		{
			Name: "marked-is-kept", About: "an incarnation that is marked to expire is still answered (M4)", Checkers: twoOwners,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/members.go", "if !alive || m.expiring[inc] {", "if !alive {"}},
			Gap:     "nobody is marked before the lease is over, and a life that is over takes no answer (lookupclient, life.go); the model, whose members do, finds it, as rule M4 mark",
		},
		{
			Name: "new-leader-does-not-wait", About: "a new leader takes members' leases to be half over (M3)", Checkers: twoOwners,
			patches: []patch{{"raftnode/lease/members.go", "		m.ends[inc] = begun.Add(former)\n", "		m.ends[inc] = begun.Add(former / 2)\n"}},
		},
		{
			Name: "sessions-expire-early", About: "the leader gives sessions a quarter of the time that it promised them", Checkers: twoHolders,
			patches: []patch{{"raftnode/lease/sessions.go", "		s.full[id] = Stretch(ttl)\n", "		s.full[id] = Stretch(ttl) / 4\n"}},
		},
		{
			Name: "sessions-half-over", About: "a new leader takes sessions' leases to be half over", Checkers: twoHolders,
			patches: []patch{{"raftnode/lease/sessions.go", "		s.due.Set(id, now.Add(s.full[id]))\n", "		s.due.Set(id, now.Add(s.full[id]/2))\n"}},
		},
		{
			Name: "marked-session-is-kept", About: "a session that is marked to expire is still answered", Checkers: twoHolders,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/sessions.go", "if !open || !known || s.expiring[id] {", "if !open || !known {"}},
			Gap:     "nobody is marked before the lease is over, and a session that is over takes no answer (lookupclient, locksession.go); the model, whose sessions do, finds it, as rule M4 mark, sessions",
		},
	}
}
