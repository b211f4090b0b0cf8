package mutants

// stateMutants returns the mutants that patch fsm and placement.
func stateMutants() []Mutant {
	return []Mutant{
		{
			Name:     "no-tombstones",
			About:    "a removal completes immediately, before the barrier has passed it (F3)",
			Checkers: append([]string{"run"}, staleRead...),
			Refusal:  "is overwritten at barrier",
			patches:  []patch{{"placement/entry.go", "	if removed <= barrier {\n", "	if removed <= barrier || removed > 0 {\n"}},
		},
		{
			Name:     "owner-not-asked",
			About:    "an eviction removes a settled placement without waiting for its owner (F5)",
			Checkers: append([]string{"order"}, twoOwners...),
			patches: []patch{{
				"fsm/placements.go",
				"		return e.Evict(h.epoch)\n",
				"		if after, v := e.Evict(h.epoch); v != placement.Done || after.Phase != placement.Settled {\n			return after, v\n		}\n		return placement.Entry{Phase: placement.Tombstone, Removed: m.out.Index}, placement.Done\n",
			}},
		},
		{
			Name: "pinned-by-strategy", About: "the strategy chooses the owner of an identity that a member places on itself",
			Package: "jepsen-lite/internal/sim", Test: "TestPinning", Gap: "only seeds above those of the mutants pin identities",
			Checkers: wrongResult,
			patches:  []patch{{"fsm/placements.go", "return m.placePinned(&c), nil", "return m.place(&c, h), nil"}},
		},
		{
			Name: "pinned-goes-elsewhere", About: "a pinned identity whose activation fails goes to the next candidate",
			Package: "fsm", Test: "TestPin_NoOtherCandidate", Gap: "a member that has just placed an identity rarely fails to activate it",
			Checkers: wrongResult,
			patches:  []patch{{"fsm/placements.go", "if e.Reason == placement.ReasonPinned {", "if false {"}},
		},
		{
			Name: "anyone-pins", About: "a caller places an identity on another caller's member",
			Package: "fsm", Test: "TestPin_OnlyOwnCaller", Gap: "the simulated clients have no certificates",
			Checkers: wrongResult,
			patches:  []patch{{"fsm/pin.go", "if !placement.MayUse(m.caller.name, member.Caller) {", "if false {"}},
		},
		{
			Name:     "any-epoch-removed",
			About:    "an eviction ignores the epoch that it is conditional on",
			Checkers: []string{"requests", "order", "linearizable"},
			patches:  []patch{{"placement/transition.go", "	case epoch != 0 && e.Epoch != epoch:\n", "	case false:\n"}},
		},
		{
			Name:     "any-epoch-confirms",
			About:    "a confirmation with a stale epoch is accepted",
			Checkers: append([]string{"order", "linearizable"}, twoOwners...),
			Seeds:    300, // about 1 seed in 20 detects it
			patches: []patch{{
				"placement/transition.go",
				"	case e.Epoch != epoch:\n		return EpochMismatch\n	case e.Owner != owner:",
				"	case e.Owner != owner:",
			}},
		},
		{
			Name:     "delay-within-lease",
			About:    "the lock-delay of a broken lock starts before its holder's lease has expired",
			Checkers: twoHolders,
			Seeds:    300, // mainly the seeds that break a lock promptly detect it
			patches:  []patch{{"placement/lock.go", "c.Delay += ttl", "c.Delay = max(c.Delay, ttl)"}},
		},
		{
			Name: "granted-twice", About: "a lock is granted even if it is held", Checkers: twoHolders,
			patches: []patch{{"fsm/locks.go", "immediate := lock.Use.AdmitsAtOnce(c.Mode)", "immediate := true"}},
		},
		{
			Name: "all-let-in", About: "a released lock is granted to all waiters", Checkers: twoHolders,
			patches: []patch{{"fsm/locks.go", "if !ok || !lock.Use.Admits(next.Mode) {", "if !ok {"}},
		},
		{
			Name: "any-token-releases", About: "a release with a stale token is accepted", Checkers: twoHolders,
			Package: "fsm", Test: "TestLocks_EveryStateAndCommand",
			patches: []patch{{"fsm/locks.go", "case !ok, c.Token != 0 && c.Token != claim.Token:", "case !ok:"}},
			Gap:     "a holder requests a lock again only after its previous release has completed",
		},
		{
			Name: "time-in-apply", About: "applying a command reads the local clock", Checkers: divergence,
			patches: []patch{
				{"fsm/machine.go", "	\"fmt\"\n", "	\"fmt\"\n	\"time\"\n"},
				{"fsm/machine.go", "m.advanceTime(m.entry.batch.Time)", "m.advanceTime(uint64(time.Now().UnixMilli()))"},
			},
		},
		{
			Name: "map-order-in-apply", About: "the choice of an owner depends on map iteration order", Checkers: divergence,
			patches: []patch{{
				"fsm/placements.go",
				"	c := p.choose(m.prepareQuery(p, q))\n",
				"	c := p.choose(m.prepareQuery(p, q))\n	for _, x := range map[int]*placement.Member{0: p.candidates[0], 1: p.candidates[len(p.candidates)-1]} {\n		c.Owner = x.Incarnation\n		break\n	}\n",
			}},
		},
		{
			Name:     "snapshot-changes",
			About:    "a snapshot shares memory with the live state while it is written",
			Checkers: append([]string{"progress"}, divergence...),
			patches: []patch{
				{
					"fsm/machine.go",
					"// Publish returns the state as an immutable view.\n",
					"// Live returns the mutable state.\nfunc (m *Machine) Live() *snapshot.View { return m.edit.View() }\n\n// Publish returns the state as an immutable view.\n",
				},
				{
					"raftnode/internal/consensus/raftgroup/machine.go",
					"return persister{m.view.Load()}, nil",
					"return persister{m.fsm.Live()}, nil",
				},
				{
					"raftnode/internal/consensus/raftgroup/machine.go",
					"	if err := p.view.Encode(sink)",
					"	time.Sleep(time.Second) // the time to write a large state\n	if err := p.view.Encode(sink)",
				},
			},
		},
		{
			Name:     "stale-terms-act",
			About:    "a batch from a leader's previous term takes effect after its reelection (F1)",
			Checkers: wrongResult,
			Package:  "fsm", Test: "TestScripts",
			patches: []patch{{"fsm/machine.go", "if m.entry.batch.Term != term { // F1", "if false { // F1"}},
			Gap:     "hashicorp/raft appends entries only in the leader's term, and a leader proposes nothing for a term that it knows has ended",
		},
		{
			Name: "requests-forgotten", About: "a retried request is applied twice", Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{{
				"fsm/machine.go",
				"old := m.recall(c.request, owned); old != nil {",
				"old := m.recall(c.request, owned); old != nil && m.position < 0 {",
			}},
		},
		{
			Name:     "refusals-forgotten",
			About:    "a delayed attempt is applied after its retry has returned without changing anything",
			Checkers: append([]string{"lock"}, wrongResult...),
			Package:  "lookupclient/internal/integration", Test: "TestDelayedAttempt_Remove",
			patches: []patch{{"fsm/machine.go", " || isRetry) {", " || isRetry && false) {"}},
			Gap:     "the delayed attempt must arrive after another client has changed the state, which few seeds produce",
		},
		{
			Name:     "epochs-restart",
			About:    "epochs wrap around periodically, as after a restore that keeps the generation",
			Checkers: append([]string{"fence"}, wrongResult...),
			patches:  []patch{{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.position", "(v.Index-v.Cluster.EpochBase)%97, m.position"}},
		},
		{
			Name: "blocked-member-chosen", About: "a blocked member still receives placements", Checkers: []string{"blocks", "run"},
			Refusal: "the blocks say otherwise",
			patches: []patch{{
				"fsm/blocks.go",
				"member != nil && member.State != placement.MemberBlocked {",
				"member != nil && member.State == placement.MemberSuperseded {",
			}},
		},
		{
			Name: "draining-member-chosen", About: "a draining member still receives placements", Checkers: []string{"draining"},
			patches: []patch{{"placement/member.go", "m.State == MemberLive && !m.Cordoned", "!m.State.Barred() && !m.Cordoned"}},
		},
		{
			Name:     "cordoned-member-chosen",
			About:    "a cordoned member still receives placements",
			Scenario: "rolling-update",
			Checkers: []string{"draining"},
			patches:  []patch{{"placement/member.go", "m.State == MemberLive && !m.Cordoned", "m.State == MemberLive"}},
		},
		{
			Name: "blocked-identity-placed", About: "a blocked identity is placed", Checkers: []string{"blocks"},
			patches: []patch{{
				"fsm/placements.go",
				"snapshot.Subject{Identity: c.Identity}); blocked {\n			return e, placement.Blocked",
				"snapshot.Subject{Identity: c.Identity}); blocked && e.Phase != placement.Absent {\n			return e, placement.Blocked",
			}},
		},
		{
			Name:     "generation-kept",
			About:    "a restored cluster keeps the old generation and restarts its epochs",
			Scenario: "restores",
			Checkers: []string{"restore"},
			patches: []patch{{
				"fsm/restore.go",
				"c.ID, c.Generation, c.EpochBase = cluster, uint16(generation), v.Index",
				"c.ID, c.EpochBase = cluster, v.Index",
			}, {
				"raftnode/restore.go", "v = fsm.SkipEpochs(v, age)", "",
			}},
		},
	}
}
