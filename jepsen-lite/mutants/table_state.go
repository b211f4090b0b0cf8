package mutants

// stateMutants returns the mutants that patch fsm and placement.
func stateMutants() []Mutant {
	return []Mutant{
		{
			Name: "no-tombstones", About: "what is removed is gone at once, before the barrier (F3)", Checkers: append([]string{"run"}, staleRead...),
			Refusal: "is overwritten at barrier",
			patches: []patch{{"placement/entry.go", "	if removed <= barrier {\n", "	if removed <= barrier || removed > 0 {\n"}},
		},
		{
			Name: "owner-not-asked", About: "a removal ends a settled placement at once, without its owner (F5)", Checkers: append([]string{"order"}, twoOwners...),
			patches: []patch{{"fsm/placements.go", "		return e.Evict(h.epoch)\n", "		if after, v := e.Evict(h.epoch); v != placement.Done || after.Phase != placement.Settled {\n			return after, v\n		}\n		return placement.Entry{Phase: placement.Tombstone, Removed: m.out.Index}, placement.Done\n"}},
		},
		{
			Name: "any-epoch-removed", About: "a removal ends whatever is there, and not only the epoch that it names", Checkers: []string{"requests", "order", "linearizable"},
			patches: []patch{{"placement/transition.go", "	case epoch != 0 && e.Epoch != epoch:\n", "	case false:\n"}},
		},
		{
			Name: "any-epoch-confirms", About: "a confirmation counts under an epoch that is over", Checkers: append([]string{"order", "linearizable"}, twoOwners...),
			Seeds:   300, // one of twenty finds it
			patches: []patch{{"placement/transition.go", "	case e.Epoch != epoch:\n		return EpochMismatch\n	case e.Owner != owner:", "	case e.Owner != owner:"}},
		},
		{
			Name: "delay-within-lease", About: "the lock-delay of a broken lock begins at once, and not when its holder's lease is over", Checkers: twoHolders,
			Seeds:   300, // one of forty finds it
			patches: []patch{{"placement/lock.go", "c.Delay += ttl", "c.Delay = max(c.Delay, ttl)"}},
		},
		{
			Name: "granted-twice", About: "a lock is granted whoever holds it", Checkers: twoHolders,
			patches: []patch{{"fsm/locks.go", "atOnce := lock.Use.AdmitsAtOnce(c.Mode)", "atOnce := true"}},
		},
		{
			Name: "all-let-in", About: "when a lock becomes free all who wait for it get it", Checkers: twoHolders,
			patches: []patch{{"fsm/locks.go", "if !ok || !lock.Use.Admits(next.Mode) {", "if !ok {"}},
		},
		{
			Name: "any-token-releases", About: "a lock is released under a token that is over", Checkers: twoHolders,
			Package: "fsm", Test: "TestLocks_EveryStateAndCommand",
			patches: []patch{{"fsm/locks.go", "case !ok, c.Token != 0 && c.Token != claim.Token:", "case !ok:"}},
			Gap:     "a holder asks for a lock again only when it has released the former one",
		},
		{
			Name: "time-in-apply", About: "carrying out a command reads the clock", Checkers: divergence,
			patches: []patch{
				{"fsm/machine.go", "	\"fmt\"\n", "	\"fmt\"\n	\"time\"\n"},
				{"fsm/machine.go", "m.advanceTime(m.entry.batch.Time)", "m.advanceTime(uint64(time.Now().UnixMilli()))"},
			},
		},
		{
			Name: "map-order-in-apply", About: "who gets a placement depends on the order of a map", Checkers: divergence,
			patches: []patch{{"fsm/placements.go", "	c := p.strategy.Choose(m.question(p, q), p.candidates)\n", "	c := p.strategy.Choose(m.question(p, q), p.candidates)\n	for _, x := range map[int]*placement.Member{0: p.candidates[0], 1: p.candidates[len(p.candidates)-1]} {\n		c.Owner = x.Incarnation\n		break\n	}\n"}},
		},
		{
			Name: "snapshot-changes", About: "a snapshot shares its memory with the state that goes on while it is written", Checkers: append([]string{"progress"}, divergence...),
			patches: []patch{
				{"fsm/machine.go", "// Publish returns the state as an immutable view.\n", "// Live is the state that goes on.\nfunc (m *Machine) Live() *snapshot.View { return m.edit.View() }\n\n// Publish returns the state as an immutable view.\n"},
				{"raftnode/internal/group/machine.go", "return persister{m.view.Load()}, nil", "return persister{m.fsm.Live()}, nil"},
				{"raftnode/internal/group/machine.go", "	if err := p.view.Encode(sink)", "	time.Sleep(time.Second) // as long as a large state takes\n	if err := p.view.Encode(sink)"},
			},
		},
		{
			Name: "stale-terms-act", About: "what a leader proposed in its last term acts when it leads again (F1)", Checkers: wrongResult,
			Package: "fsm", Test: "TestScripts",
			patches: []patch{{"fsm/machine.go", "if m.entry.batch.Term != term { // F1", "if false { // F1"}},
			Gap:     "the library makes no entry of another term than its leader's, and a leader proposes nothing for a term that it knows to be over",
		},
		{
			Name: "requests-forgotten", About: "a request that was carried out is carried out again", Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{{"fsm/machine.go", "old := m.edit.Recall(c.request); old != nil {", "old := m.edit.Recall(c.request); old != nil && m.place < 0 {"}},
		},
		{
			Name: "refusals-forgotten", About: "an attempt that comes when a later one was answered, and had changed nothing, is carried out", Checkers: append([]string{"lock"}, wrongResult...),
			Package: "lookupclient", Test: "TestClient_RemoveWasAnsweredElsewhere_PlacedStaysPlaced",
			patches: []patch{{"fsm/machine.go", " || c.again) {", ") {"}},
			Gap:     "the late attempt has to meet what somebody has changed since, which few seeds show",
		},
		{
			Name: "epochs-restart", About: "epochs are counted anew from time to time, as after a restore that keeps the generation", Checkers: append([]string{"fence"}, wrongResult...),
			patches: []patch{{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.place", "(v.Index-v.Cluster.EpochBase)%97, m.place"}},
		},
		{
			Name: "blocked-member-chosen", About: "a member on the block list goes on being given placements", Checkers: []string{"blocks", "run"},
			Refusal: "the blocks say otherwise",
			patches: []patch{{"fsm/blocks.go", "member != nil && member.State != placement.MemberBlocked {", "member != nil && member.State == placement.MemberSuperseded {"}},
		},
		{
			Name: "draining-member-chosen", About: "a member that drains goes on being given placements", Checkers: []string{"draining"},
			patches: []patch{
				{"fsm/plan.go", "member.State == placement.MemberLive &&", "!member.State.Barred() &&"},
				{"placement/roster.go", "m.State == MemberLive &&", "!m.State.Barred() &&"},
			},
		},
		{
			Name: "blocked-identity-placed", About: "an identity on the block list is placed", Checkers: []string{"blocks"},
			patches: []patch{{"fsm/placements.go", "snapshot.Subject{Identity: c.Identity}); blocked {\n			return e, placement.Blocked", "snapshot.Subject{Identity: c.Identity}); blocked && e.Phase != placement.Absent {\n			return e, placement.Blocked"}},
		},
		{
			Name: "generation-kept", About: "a restored cluster goes on in the generation of the saved one, and counts its epochs anew", Scenario: "restores", Checkers: []string{"restore"},
			patches: []patch{{"fsm/restore.go", "c.ID, c.Generation, c.EpochBase = cluster, uint16(generation), v.Index", "c.ID, c.EpochBase = cluster, v.Index"}},
		},
	}
}
