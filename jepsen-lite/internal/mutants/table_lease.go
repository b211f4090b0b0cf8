package mutants

// leaseMutants returns the mutants that patch raftnode/lease.
func leaseMutants() []Mutant {
	return []Mutant{
		{
			Name:     "barrier-ignores-holders",
			About:    "a removal completes as soon as the leader has published it, regardless of read leases (S6)",
			Checkers: staleRead,
			patches:  []patch{{"raftnode/lease/tenure.go", "min(index, t.holders.lowest(now))", "index"}},
		},
		{
			Name:     "barrier-of-the-first",
			About:    "a removal completes as soon as one read-lease holder has published it, instead of all holders (S6)",
			Checkers: staleRead,
			patches: []patch{{
				"raftnode/lease/holders.go",
				"	return h.low\n}\n",
				"	if len(h.records) == 0 {\n		return maxIndex\n	}\n	high := uint64(0)\n	for _, r := range h.records {\n		high = max(high, r.Low)\n	}\n	return high\n}\n",
			}},
		},
		{
			Name: "no-wait", About: "a new leader does not wait for read leases granted by previous leaders (S3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/tenure.go", "waitUntil: now.Add(Stretch(s.FormerReadLease))", "waitUntil: now"}},
		},
		{
			Name: "lease-never-ends", About: "a server serves reads under an expired read lease (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/readlease.go", " && now < l.Expiry", ""}},
		},
		{
			Name: "floor-ignored", About: "a server serves reads from a state older than the floor of its lease (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/lease/readlease.go", "index >= l.Floor && ", ""}},
		},
		{
			Name:     "grant-counts-as-ack",
			About:    "the leader treats a lease renewal as the holder's acknowledgement of the leader's index (S5)",
			Checkers: staleRead,
			patches: []patch{{
				"raftnode/lease/holders.go",
				"		return old.Low, true\n",
				"		old.Low, h.dirty = max(old.Low, r.Low), true\n		return old.Low, true\n",
			}},
		},
		{
			Name: "late-grant-counts", About: "a holder accepts a grant that responds to an earlier request (H2)", Checkers: staleRead,
			Package: "raftnode/lease", Test: "TestModel_NoViolation",
			patches: []patch{{"raftnode/lease/request.go", "!a.outstanding || nonce != a.nonce", "!a.outstanding"}},
			Gap:     "an abandoned request is canceled, so its response is never delivered",
		},
		{
			Name:     "no-stretch",
			About:    "leases are not extended by the clock-drift margin",
			Checkers: append([]string{"owner", "lock", "fence"}, staleRead...),
			patches:  []patch{{"raftnode/lease/instant.go", "return d + d/4", "return d"}},
		},
		{
			Name: "foreign-term", About: "a deposed leader treats its successor's removals as complete (S6)", Checkers: staleRead,
			Package: "raftnode/lease", Test: "TestTenure_BarrierStaysInOtherTerm",
			patches: []patch{{"raftnode/lease/tenure.go", "t.waited && term == t.Term", "t.waited"}},
			Gap:     "the tenure ends when Raft steps down, before an entry of the next leader can arrive, unless a goroutine stalls; the model check finds it (S6 own term)",
		},
		{
			Name: "early-expiry", About: "the leader expires members after a quarter of the TTL that it granted (M4)", Checkers: twoOwners,
			patches: []patch{{"raftnode/lease/members.go", "ttl: Stretch(ttl)", "ttl: Stretch(ttl) / 4"}},
		},
		{
			Name:     "marked-is-kept",
			About:    "the leader still accepts keepalives from an incarnation that is marked to expire (M4)",
			Checkers: twoOwners,
			Package:  "raftnode/lease", Test: "TestModel_NoViolation",
			patches: []patch{{"raftnode/lease/members.go", "if !alive || m.expiring[inc] {", "if !alive {"}},
			Gap:     "an incarnation is only marked after its lease has expired, and lookupclient ignores responses from then on; the model check, whose members accept them, finds it (M4 mark)",
		},
		{
			Name:     "new-leader-does-not-wait",
			About:    "a new leader assumes that half of each member's lease has already elapsed (M4)",
			Checkers: twoOwners,
			patches: []patch{{
				"raftnode/lease/members.go",
				"		m.deadlines[inc] = begun.Add(initial)\n",
				"		m.deadlines[inc] = begun.Add(initial / 2)\n",
			}},
		},
		{
			Name:     "sessions-expire-early",
			About:    "the leader expires sessions after a quarter of the TTL that it granted (M4)",
			Checkers: twoHolders,
			patches: []patch{{
				"raftnode/lease/sessions.go",
				"		s.ttls[id] = Stretch(ttl)\n",
				"		s.ttls[id] = Stretch(ttl) / 4\n",
			}},
		},
		{
			Name:     "sessions-half-over",
			About:    "a new leader assumes that half of each session's lease has already elapsed (M4)",
			Checkers: twoHolders,
			patches: []patch{{
				"raftnode/lease/sessions.go",
				"		s.deadlines.Set(id, now.Add(s.ttls[id]))\n",
				"		s.deadlines.Set(id, now.Add(s.ttls[id]/2))\n",
			}},
		},
		{
			Name:     "marked-session-is-kept",
			About:    "the leader still accepts keepalives from a session that is marked to expire (M4)",
			Checkers: twoHolders,
			Package:  "raftnode/lease", Test: "TestModel_NoViolation",
			patches: []patch{{"raftnode/lease/sessions.go", "if !open || !known || s.expiring[id] {", "if !open || !known {"}},
			Gap:     "a session is only marked after its lease has expired, and lookupclient ignores responses from then on; the model check, whose sessions accept them, finds it (M4 mark, sessions)",
		},
	}
}
