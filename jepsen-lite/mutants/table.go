package mutants

// All are all mutants, those of the simulation first.
func All() []Mutant {
	var all []Mutant
	for _, list := range [][]Mutant{ofLeases(), ofMembers(), ofLocks(), ofState(), ofWatches(), ofRaft(), ofRestores(), ofDisks()} {
		all = append(all, list...)
	}
	return all
}

// ofLeases are those of the read leases and the barrier: what they break is seen by look-ups.
func ofLeases() []Mutant {
	stale := []string{"order", "linearizable", "durable", "export", "log"}
	return []Mutant{
		{
			Name: "stale-reads", About: "servers answer from what they have, without a proof that it is the newest", Checkers: stale,
			patches: []patch{{"raftnode/reads.go", "	last := error(group.ErrNotLeader)\n	for {\n", "	last := error(group.ErrNotLeader)\n	for {\n		if g := r.node.group(); g != nil {\n			return g.View(), nil\n		}\n"}},
		},
		{
			Name: "no-pulse-for-reads", About: "who believes to lead answers reads without a pulse", Checkers: stale,
			patches: []patch{{"raftnode/reads.go", "		p, err := g.Pulse(ctx, 0)\n		return p.Index, err\n", "		return g.View().Index, nil\n"}},
		},
		{
			Name: "proof-reused", About: "a read takes a proof of leadership that was asked for before it came (etcd#20418)", Checkers: stale,
			patches: []patch{
				{"raftnode/reads.go", "		r.next = nil\n		if now == nil {", "		if now == nil {"},
				{"raftnode/reads.go", "		cancel()\n		close(now.done)\n", "		cancel()\n		r.mu.Lock()\n		r.next = nil\n		r.mu.Unlock()\n		close(now.done)\n"},
			},
		},
		{
			Name: "barrier-ignores-holders", About: "a removal is complete when the leader sees it, whoever holds a read lease (S5)", Checkers: stale,
			patches: []patch{{"raftnode/lease/tenure.go", "min(index, t.holders.lowest(now))", "index"}},
		},
		{
			Name: "barrier-of-the-first", About: "a removal is complete when one holder of a read lease has published it, and not all (S5)", Checkers: stale,
			patches: []patch{{"raftnode/lease/holders.go", "	return h.low\n}\n", "	if len(h.records) == 0 {\n		return everything\n	}\n	high := uint64(0)\n	for _, r := range h.records {\n		high = max(high, r.Low)\n	}\n	return high\n}\n"}},
		},
		{
			Name: "no-wait", About: "a new leader does not wait for the read leases that others granted (S3)", Checkers: stale,
			patches: []patch{{"raftnode/lease/tenure.go", "waitUntil: now.Add(Stretch(s.FormerReadLease))", "waitUntil: now"}},
		},
		{
			Name: "lease-never-ends", About: "a server answers under a read lease that is over (H3)", Checkers: stale,
			patches: []patch{{"raftnode/lease/readlease.go", " && now < l.Expiry", ""}},
		},
		{
			Name: "lease-from-the-answer", About: "a read lease is counted from the answer, and not from the request (H1)", Checkers: stale,
			patches: []patch{{"raftnode/holding.go", "	h.told = \"\"\n	g.Hold", "	h.told = \"\"\n	l.Expiry = h.node.config.Seams.Now().Add(time.Duration(resp.ReadLease))\n	g.Hold"}},
		},
		{
			Name: "own-lease-from-the-proof", About: "a leader counts its own read lease from when its pulse commits, not from before (S8)", Checkers: stale,
			Package: "raftnode", Test: "TestReadLease_SlowLinks_IsCountedFromTheRequest",
			patches: []patch{{"raftnode/internal/group/readlease.go", "own, ok := p.Tenure.own(p.T0)", "own, ok := p.Tenure.own(g.config.Now())"}},
			Gap:     "an acknowledgement has to be on its way for longer than an election takes: by then the others have stood for one",
		},
		{
			Name: "floor-ignored", About: "a lease serves a state that is older than its floor (H3)", Checkers: stale,
			patches: []patch{{"raftnode/lease/readlease.go", "index >= l.Floor && ", ""}},
		},
		{
			Name: "grant-counts-as-ack", About: "a renewal is taken for the holder's word that it has published as much (S5)", Checkers: stale,
			patches: []patch{{"raftnode/lease/holders.go", "		return old.Low, true\n", "		old.Low, h.dirty = max(old.Low, r.Low), true\n		return old.Low, true\n"}},
		},
		{
			Name: "late-grant-counts", About: "a grant counts that answers an older request (H2)", Checkers: stale,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/asking.go", "!a.open || nonce != a.nonce", "!a.open"}},
			Gap:     "a request that is given up is cancelled, and its answer goes with it",
		},
		{
			Name: "no-stretch", About: "clocks are taken to run alike: no lease is stretched", Checkers: append([]string{"owner", "lock", "fence"}, stale...),
			patches: []patch{{"raftnode/lease/instant.go", "return d + d/4", "return d"}},
		},
		{
			Name: "foreign-term", About: "a leader that was deposed takes its successor's removals for complete (S6)", Checkers: stale,
			Package: "raftnode/lease", Test: "TestTenure_OtherTerm_BarrierStays",
			patches: []patch{{"raftnode/lease/tenure.go", "t.waited && term == t.Term", "t.waited"}},
			Gap:     "the tenure ends as Raft steps down, before an entry of the successor can be there, unless a goroutine stands still; the model finds it, as rule S6 own term",
		},
		{
			Name: "no-tombstones", About: "what is removed is gone at once, before the barrier (F3)", Checkers: append([]string{"run"}, stale...),
			Refusal: "is overwritten at barrier",
			patches: []patch{{"placement/entry.go", "	if removed <= barrier {\n", "	if removed <= barrier || removed > 0 {\n"}},
		},
		{
			Name: "lease-answers-anything", About: "a server answers under its read lease also what is not settled there (H3)", Checkers: stale,
			patches: []patch{{"raftnode/internal/api/reading.go", "case !f(v):", "case !f(v) && false:"}},
		},
		{
			Name: "index-not-awaited", About: "a follower answers before it has what the leader told it to have", Checkers: stale,
			patches: []patch{{"raftnode/internal/group/group.go", "return g.Await(ctx, func(v *snapshot.View) bool { return v.Index >= index })", "return g.View(), nil"}},
		},
		{
			Name: "leader-believed", About: "hashicorp/raft's VerifyLeader takes the place of a pulse (S2)", Checkers: append([]string{"owner", "lock", "fence"}, stale...),
			Package: "raftnode/internal/group", Test: "TestFaultStaleVerifyLeader",
			patches: []patch{{"raftnode/internal/group/group.go", "	return g.batcher.pulse(ctx, delay)\n", "	t := g.Tenure()\n	if t == nil || g.raft.VerifyLeader().Error() != nil {\n		return Pulse{}, ErrNotLeader\n	}\n	return Pulse{T0: g.config.Now(), Index: g.View().Index, Tenure: t}, nil\n"}},
			Gap:     "an acknowledgement has to be on its way for longer than an election takes; the model finds it, as rule S2 sound",
		},
		{
			Name: "revealed-early", About: "a member is told of its release before everybody sees it (S7)", Checkers: stale,
			Package: "raftnode", Test: "TestReadLease_Released_IsAnsweredWhenAllSeeIt",
			patches: []patch{{"raftnode/internal/api/memberreports.go", "group.Complete(m.group.View(), removed)", "true"}},
			Gap:     "nobody else hears of it from the member",
		},
		{
			Name: "holder-over-restarts", About: "a server that starts again goes on as the holder of read leases that it was, and what it had published then counts (H5)", Checkers: stale,
			Package: "raftnode", Test: "TestReadLease_ServerStartsAgain_IsAnotherHolder",
			patches: []patch{{"raftnode/holding.go", "max(1, rand.Uint64())", "rand.Uint64()&0 + uint64(n.config.Name[len(n.config.Name)-1])"}},
			Gap:     "an acknowledgement of the former life has to arrive when the next one has a lease already, and not yet published as much; the model finds it, as rule S5 incarnation",
		},
	}
}

// ofMembers are those of members and activations: two owners at a time.
func ofMembers() []Mutant {
	two := []string{"owner", "lock", "fence"}
	return []Mutant{
		{
			Name: "no-self-fence", About: "members and holders of locks go on when their lease has run out", Scenario: "pauses-of-owners", Checkers: two,
			patches: []patch{{"lookupclient/life.go", "return l.lease().Left(lease.Instant(now))", "return time.Hour"}},
		},
		{
			Name: "early-expiry", About: "the leader gives members a quarter of the time that it promised them", Checkers: two,
			patches: []patch{{"raftnode/lease/members.go", "full: Stretch(ttl)", "full: Stretch(ttl) / 4"}},
		},
		{
			Name: "members-from-the-answer", About: "a member counts its lease from the answer, and not from when it asked (M2)", Checkers: two,
			patches: []patch{{"lookupclient/loop.go", "		if asked, ok := l.asking.Answered(x.Alive.Nonce); ok {\n			l.kept(time.Duration(asked), ", "		if _, ok := l.asking.Answered(x.Alive.Nonce); ok {\n			l.kept(l.m.config.Now(), "}},
		},
		{
			Name: "keepalive-without-pulse", About: "who believes to lead answers keepalives without a pulse (M3)", Checkers: two,
			patches: []patch{{"raftnode/internal/leader/driver.go", "	p, err := d.group.Pulse(ctx, patience)\n", "	p, err := group.Pulse{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n"}},
		},
		{
			Name: "marked-is-kept", About: "an incarnation that is marked to expire is still answered (M4)", Checkers: two,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/members.go", "if !alive || m.expiring[inc] {", "if !alive {"}},
			Gap:     "nobody is marked before the lease is over, and a life that is over takes no answer (lookupclient, life.go); the model, whose members do, finds it, as rule M4 mark",
		},
		{
			Name: "new-leader-does-not-wait", About: "a new leader takes members' leases to be half over (M3)", Checkers: two,
			patches: []patch{{"raftnode/lease/members.go", "		m.ends[inc] = begun.Add(former)\n", "		m.ends[inc] = begun.Add(former / 2)\n"}},
		},
		{
			Name: "released-and-begun", About: "a member begins what it has released, and takes the answer to the release for the consent", Checkers: two,
			patches: []patch{
				{"lookupclient/hosting.go", "r != nil && r.kind != ready {\n		// Invariant", "r != nil && r.kind == ready {\n		// Invariant"},
				{"lookupclient/hosting.go", "r == nil || o.Held.GetNonce() < r.first", "r == nil"},
			},
		},
		{
			Name: "released-while-it-runs", About: "a member releases an activation before it has stopped (M6)", Checkers: two,
			patches: []patch{{"lookupclient/hosting.go", "	l.m.call(func() { run(a) }, func() { l.m.post(func() { l.ended(a) }) })\n", "	context.AfterFunc(a.ctx, func() { l.m.post(func() { l.ended(a) }) })\n	l.m.call(func() { run(a) }, func() {})\n"}},
		},
		{
			Name: "ack-before-commit", About: "a removal is acknowledged when it is proposed, and not when it is committed", Checkers: append([]string{"order", "linearizable"}, two...),
			patches: []patch{{"raftnode/internal/api/remove.go", "	r, err := t.propose(ctx, command)\n",
				"	if ctx.Err() == nil {\n		go func() { _, _ = t.propose(context.WithoutCancel(ctx), command) }()\n		return &apiv1.RemoveResponse{Done: true, Read: s.proof(ctx, t.group.View())}, nil\n	}\n	r, err := t.propose(ctx, command)\n"}},
		},
		{
			Name: "owner-not-asked", About: "a removal ends a settled placement at once, without its owner (F5)", Checkers: append([]string{"order"}, two...),
			patches: []patch{{"fsm/placements.go", "		return e.Evict(h.epoch)\n", "		if after, v := e.Evict(h.epoch); v != placement.Done || after.Phase != placement.Settled {\n			return after, v\n		}\n		return placement.Entry{Phase: placement.Tombstone, Removed: m.out.Index}, placement.Done\n"}},
		},
		{
			Name: "any-epoch-removed", About: "a removal ends whatever is there, and not only the epoch that it names", Checkers: []string{"requests", "order", "linearizable"},
			patches: []patch{{"placement/transition.go", "	case epoch != 0 && e.Epoch != epoch:\n", "	case false:\n"}},
		},
		{
			Name: "any-epoch-confirms", About: "a confirmation counts under an epoch that is over", Checkers: append([]string{"order", "linearizable"}, two...),
			Seeds:   300, // one of twenty finds it
			patches: []patch{{"placement/transition.go", "	case e.Epoch != epoch:\n		return EpochMismatch\n	case e.Owner != owner:", "	case e.Owner != owner:"}},
		},
	}
}

// ofLocks are those of sessions and locks.
func ofLocks() []Mutant {
	two := []string{"lock", "fence"}
	return []Mutant{
		{
			Name: "delay-within-lease", About: "the lock-delay of a broken lock begins at once, and not when its holder's lease is over", Checkers: two,
			Seeds:   300, // one of forty finds it
			patches: []patch{{"placement/lock.go", "c.Delay += ttl", "c.Delay = max(c.Delay, ttl)"}},
		},
		{
			Name: "sessions-expire-early", About: "the leader gives sessions a quarter of the time that it promised them", Checkers: two,
			patches: []patch{{"raftnode/lease/sessions.go", "		s.full[id] = Stretch(ttl)\n", "		s.full[id] = Stretch(ttl) / 4\n"}},
		},
		{
			Name: "sessions-from-the-answer", About: "a session counts its lease from the answer, and not from when it asked", Checkers: two,
			Seeds:   300, // one of forty finds it
			patches: []patch{{"lookupclient/locksession.go", "s.life.extend(asked, resp.Ttl.AsDuration())", "s.life.extend(s.now(), resp.Ttl.AsDuration())"}},
		},
		{
			Name: "granted-twice", About: "a lock is granted whoever holds it", Checkers: two,
			patches: []patch{{"fsm/locks.go", "atOnce := lock.Use.AdmitsAtOnce(c.Mode)", "atOnce := true"}},
		},
		{
			Name: "all-let-in", About: "when a lock becomes free all who wait for it get it", Checkers: two,
			patches: []patch{{"fsm/locks.go", "if !ok || !lock.Use.Admits(next.Mode) {", "if !ok {"}},
		},
		{
			Name: "session-without-pulse", About: "who believes to lead gives sessions more time without a pulse", Checkers: two,
			Seeds:   300, // one of fifty finds it
			patches: []patch{{"raftnode/internal/leader/locks.go", "	p, err := d.group.Pulse(ctx, d.config.Patience)\n", "	p, err := group.Pulse{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n"}},
		},
		{
			Name: "sessions-half-over", About: "a new leader takes sessions' leases to be half over", Checkers: two,
			patches: []patch{{"raftnode/lease/sessions.go", "		s.due.Set(id, now.Add(s.full[id]))\n", "		s.due.Set(id, now.Add(s.full[id]/2))\n"}},
		},
		{
			Name: "marked-session-is-kept", About: "a session that is marked to expire is still answered", Checkers: two,
			Package: "raftnode/lease", Test: "TestModel_AllRules_NothingIsViolated",
			patches: []patch{{"raftnode/lease/sessions.go", "if !open || !known || s.expiring[id] {", "if !open || !known {"}},
			Gap:     "nobody is marked before the lease is over, and a session that is over takes no answer (lookupclient, locksession.go); the model, whose sessions do, finds it, as rule M4 mark, sessions",
		},
		{
			Name: "any-token-releases", About: "a lock is released under a token that is over", Checkers: two,
			Package: "fsm", Test: "TestLocks_EveryStateAndCommand",
			patches: []patch{{"fsm/locks.go", "case !ok, c.Token != 0 && c.Token != claim.Token:", "case !ok:"}},
			Gap:     "a holder asks for a lock again only when it has released the former one",
		},
	}
}

// ofState are those of what a command does, and of what is said of it.
func ofState() []Mutant {
	answers := []string{"order", "linearizable", "durable", "owner", "log", "requests"}
	differ := []string{"replicas", "run", "order", "linearizable", "owner", "log"}
	return []Mutant{
		{
			Name: "time-in-apply", About: "carrying out a command reads the clock", Checkers: differ,
			patches: []patch{
				{"fsm/machine.go", "	\"fmt\"\n", "	\"fmt\"\n	\"time\"\n"},
				{"fsm/machine.go", "m.advanceTime(m.entry.batch.Time)", "m.advanceTime(uint64(time.Now().UnixMilli()))"},
			},
		},
		{
			Name: "map-order-in-apply", About: "who gets a placement depends on the order of a map", Checkers: differ,
			patches: []patch{{"fsm/placements.go", "	c := p.strategy.Choose(m.question(p, q), p.candidates)\n", "	c := p.strategy.Choose(m.question(p, q), p.candidates)\n	for _, x := range map[int]*placement.Member{0: p.candidates[0], 1: p.candidates[len(p.candidates)-1]} {\n		c.Owner = x.Incarnation\n		break\n	}\n"}},
		},
		{
			Name: "published-changes", About: "a state that was published shares its memory with the one that goes on", Checkers: append([]string{"requests"}, differ...),
			patches: []patch{{"snapshot/editor.go", "	v := e.v\n	e.v.gen++\n", "	v := e.v\n"}},
		},
		{
			Name: "snapshot-changes", About: "a snapshot shares its memory with the state that goes on while it is written", Checkers: append([]string{"progress"}, differ...),
			patches: []patch{
				{"fsm/machine.go", "// Publish returns the state as an immutable view.\n", "// Live is the state that goes on.\nfunc (m *Machine) Live() *snapshot.View { return m.edit.View() }\n\n// Publish returns the state as an immutable view.\n"},
				{"raftnode/internal/group/machine.go", "return persister{m.view.Load()}, nil", "return persister{m.fsm.Live()}, nil"},
				{"raftnode/internal/group/machine.go", "	if err := p.view.Encode(sink)", "	time.Sleep(time.Second) // as long as a large state takes\n	if err := p.view.Encode(sink)"},
			},
		},
		{
			Name: "restore-merges", About: "placements stay that are not in the snapshot which takes the state's place", Checkers: differ,
			patches: []patch{{"raftnode/internal/group/machine.go", "	m.fsm = fsm.New(v)\n",
				"	e := snapshot.NewEditor(v)\n	for p := range m.view.Load().Placements() {\n		if p.Owner != nil && v.Incarnation(p.Owner.Incarnation) != nil && e.Seek(p.Identity).Phase == 0 {\n			e.Put(p.Entry)\n		}\n	}\n	v = e.Publish()\n	m.fsm = fsm.New(v)\n"}},
		},
		{
			Name: "stale-terms-act", About: "what a leader proposed in its last term acts when it leads again (F1)", Checkers: answers,
			Package: "fsm", Test: "TestScripts",
			patches: []patch{{"fsm/machine.go", "if m.entry.batch.Term != term { // F1", "if false { // F1"}},
			Gap:     "the library makes no entry of another term than its leader's, and a leader proposes nothing for a term that it knows to be over",
		},
		{
			Name: "unknown-is-refused", About: "an outcome that is not known is told as a refusal", Checkers: answers,
			patches: []patch{{"raftnode/internal/group/batch.go", "unknown := &UnknownError{Term: next.tenure.Term, Err: err}", "unknown := ErrNotLeader"}},
		},
		{
			Name: "requests-forgotten", About: "a request that was carried out is carried out again", Checkers: append([]string{"lock"}, answers...),
			patches: []patch{{"fsm/machine.go", "old := m.edit.Recall(c.request); old != nil {", "old := m.edit.Recall(c.request); old != nil && m.place < 0 {"}},
		},
		{
			Name: "refusals-forgotten", About: "an attempt that comes when a later one was answered, and had changed nothing, is carried out", Checkers: append([]string{"lock"}, answers...),
			Package: "lookupclient", Test: "TestClient_RemoveWasAnsweredElsewhere_PlacedStaysPlaced",
			patches: []patch{{"fsm/machine.go", " || c.again) {", ") {"}},
			Gap:     "the late attempt has to meet what somebody has changed since, which few seeds show",
		},
		{
			Name: "retry-is-another-request", About: "a client gives each try of a change a request id of its own", Checkers: append([]string{"lock"}, answers...),
			patches: []patch{
				{"lookupclient/retry.go", "		e := c.classify(ctx, err, x.changes)\n", "		e := c.classify(ctx, err, x.changes)\n		if x.safe {\n			x.req.GetRetry().RequestId = ulid.Make().String()\n		}\n"},
				{"lookupclient/retry.go", "if r.Again = r.Again || isUnknown(e); r.Again {", "if r.Again {"},
			},
		},
		{
			Name: "refusal-of-what-was-done", About: "some moves are refused when they have been made", Checkers: answers,
			patches: []patch{{"raftnode/internal/api/move.go", "	return m.await(ctx, s, wait)\n", "	resp, err := m.await(ctx, s, wait)\n	if resp.GetDone() && resp.Placement.Epoch>>12%3 == 0 {\n		return nil, memberUnknown(req.To)\n	}\n	return resp, err\n"}},
		},
		{
			Name: "breaks-nothing", About: "who breaks a lock is told that it is done, and it is not", Checkers: []string{"requests"},
			patches: []patch{{"raftnode/internal/api/locks.go", "	r, err := t.propose(ctx, c)\n	if err != nil {\n		return nil, err\n	}\n	if err := lockError(t, req.Name, &r); err != nil {\n		return nil, err\n	}\n	v := t.group.View()\n", "	v := t.group.View()\n	r := fsm.Result{Verdict: placement.Done}\n"}},
		},
		{
			Name: "epochs-restart", About: "epochs are counted anew from time to time, as after a restore that keeps the generation", Checkers: append([]string{"fence"}, answers...),
			patches: []patch{{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.place", "(v.Index-v.Cluster.EpochBase)%97, m.place"}},
		},
		{
			Name: "epochs-by-the-clock", About: "epochs are what the leader's clock shows, and not the log's index", Checkers: []string{"owner", "lock", "fence"},
			patches: []patch{
				{"raftnode/internal/group/batch.go", "Time: next.tenure.Time(v)}", "Time: uint64(b.now() / 1e6)}"},
				{"fsm/machine.go", "v.Index-v.Cluster.EpochBase, m.place", "m.entry.batch.Time%placement.GenerationIndexes, m.place"},
			},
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
	}
}

// ofRestores are those of a cluster that is made of a saved state.
func ofRestores() []Mutant {
	return []Mutant{
		{
			Name: "generation-kept", About: "a restored cluster goes on in the generation of the saved one, and counts its epochs anew", Scenario: "restores", Checkers: []string{"restore"},
			patches: []patch{{"fsm/restore.go", "c.ID, c.Generation, c.EpochBase = cluster, uint16(generation), v.Index", "c.ID, c.EpochBase = cluster, v.Index"}},
		},
	}
}

// ofWatches are those of what watchers are told.
func ofWatches() []Mutant {
	told := []string{"watch"}
	return []Mutant{
		{
			Name: "watch-skips", About: "a watcher that goes on misses what happened at the index behind that", Checkers: told,
			patches: []patch{{"raftnode/internal/events/read.go", "return k != nil && k.Index > index //", "return k != nil && k.Index > index+1 //"}},
		},
		{
			Name: "watch-repeats", About: "a watcher that goes on is told once more what happened at the index that it goes on from", Checkers: told,
			patches: []patch{{"raftnode/internal/events/read.go", "return k != nil && k.Index > index //", "return k != nil && k.Index >= index //"}},
		},
		{
			Name: "watch-drops", About: "events for which there is no room are dropped, and watchers are not told so; there is room for sixteen", Checkers: told,
			patches: []patch{
				{"raftnode/internal/events/ring.go", "EventsMax = 1 << 16", "EventsMax = 1 << 4"},
				{"raftnode/internal/events/read.go", "index >= there.after\n", "true\n"},
				{"raftnode/internal/api/watcher.go", "	if !ok {\n		return 0, w.reset(ctx, apiv1.WatchReset_BEHIND)\n	}\n	for i",
					"	if !ok {\n		after, _ := w.ring.Span()\n		w.at, _ = w.ring.After(after)\n		return 1, nil\n	}\n	for i"},
			},
		},
		{
			Name: "watch-reorders", About: "a watcher that goes on is told the newest first of what it has missed", Checkers: told,
			patches: []patch{
				{"raftnode/internal/api/watcher.go", "	lost   bool ", "	again  bool\n	lost   bool "},
				{"raftnode/internal/api/watch.go", "		w.at, w.index = at, index\n", "		w.at, w.index, w.again = at, index, true\n"},
				{"raftnode/internal/api/watcher.go", "	for i := range n {\n		if err := w.tell(w.at", "	again := w.again\n	w.again = again && n == 0\n	for i := range n {\n		if again {\n			i = n - 1 - i\n		}\n		if err := w.tell(w.at"},
			},
		},
		{
			Name: "cache-believed", About: "a client goes on answering from its cache when it hears of nothing that ends any more", Checkers: []string{"order", "linearizable"},
			Package: "lookupclient", Test: "TestCache_CutOff_IsNotAskedAndCatchesUp",
			patches: []patch{{"lookupclient/cachewatch.go", "heard > 0 && w.now()-heard < watchSilence", "heard > 0"}},
			Gap:     "no client has a cache there: what it answers may be old, and has no order that could be judged",
		},
	}
}

// ofRaft are those of hashicorp/raft and of what it is given.
func ofRaft() []Mutant {
	lost := []string{"order", "linearizable", "durable", "replicas", "run", "lock", "owner", "terms", "positions", "fence", "log", "progress"}
	return []Mutant{
		{
			Name: "commit-by-one", About: "hashicorp/raft: an entry is committed when the fastest server has it", Checkers: lost,
			raft: []patch{{"commitment.go", "matched[(len(matched)-1)/2]", "matched[len(matched)-1]"}},
		},
		{
			Name: "vote-without-log", About: "hashicorp/raft: a vote is given without a look at the candidate's log", Checkers: lost,
			raft: []patch{
				{"raft.go", "if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote", "if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting vote"},
				{"raft.go", "if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote", "if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting vote"},
				{"raft.go", "if lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote", "if false && lastTerm > req.LastLogTerm {\n		r.logger.Warn(\"rejecting pre-vote"},
				{"raft.go", "if lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote", "if false && lastTerm == req.LastLogTerm && lastIdx > req.LastLogIndex {\n		r.logger.Warn(\"rejecting pre-vote"},
			},
		},
		{
			Name: "log-not-matched", About: "hashicorp/raft: entries are taken without a look at the one before them", Checkers: lost,
			raft: []patch{{"raft.go", "		if a.PrevLogTerm != prevLogTerm {\n", "		if false && a.PrevLogTerm != prevLogTerm {\n"}},
		},
		{
			Name: "suffix-kept", About: "hashicorp/raft: entries of a former leader stay where the new one has others", Checkers: lost,
			raft: []patch{{"raft.go", "			if entry.Term != storeEntry.Term {\n", "			if false && entry.Term != storeEntry.Term {\n"}},
		},
		{
			Name: "old-leader-heard", About: "hashicorp/raft: entries are taken from the leader of a term that is over", Checkers: lost,
			raft: []patch{{"raft.go", "	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		return\n	}\n\n	// Increase", "	// Ignore an older term\n	if a.Term < r.getCurrentTerm() {\n		resp.Term = a.Term\n	}\n\n	// Increase"}},
		},
		{
			Name: "commit-of-old-terms", About: "hashicorp/raft: an entry of a former term is committed by being counted", Checkers: lost,
			Package: "raftnode/internal/group", Test: "TestRaft_EntryOfAFormerTerm_IsNotCommittedByItself",
			raft: []patch{{"commitment.go", "quorumMatchIndex > c.commitIndex && quorumMatchIndex >= c.startIndex", "quorumMatchIndex > c.commitIndex"}},
			Gap:  "it takes three leaders one after the other, of which the first and the last are one server, each cut off at its moment",
		},
		{
			Name: "heartbeats-fast", About: "heartbeats do not go through Raft's own goroutine (hashicorp/raft#695)", Checkers: lost,
			Package: "raftnode/internal/group", Test: "TestFault695_HeartbeatsWaitForTheDisk",
			patches: []patch{{"raftnode/internal/group/transport.go", "func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}", "func (t *transport) SetHeartbeatHandler(f func(raft.RPC)) { t.NetworkTransport.SetHeartbeatHandler(f) }"}},
			Gap:     "a new leader's heartbeat has to come between two steps of the old one's goroutine",
		},
		{
			Name: "commit-behind-the-message", About: "hashicorp/raft: a follower takes its log for committed as far as the leader's is, whatever the message brought", Checkers: lost,
			Package: "raftnode/internal/group", Test: "TestFaultCommitBehindTheMessage",
			patches: []patch{{"raftnode/internal/group/transport.go", "	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))\n", ""}},
			Gap:     "a deposed leader that has an entry of its own has to hear a message first that was made before the next leader's first commit, and sent behind it",
		},
		{
			Name: "sent-when-deposed", About: "hashicorp/raft: a leader that is deposed while it reads its log sends what it read", Checkers: lost,
			Package: "raftnode/internal/group", Test: "TestFaultMessageOfTwoLeaders",
			patches: []patch{{"raftnode/internal/group/transport.go", "	if !t.leads(req.Term) {", "	if false {"}},
			Gap:     "the next leader has to write to the log between two entries that the old one reads",
		},
		{
			Name: "double-vote", About: "hashicorp/raft: a server votes for everybody who asks in a term", Checkers: lost,
			Seeds: 300, // one of forty finds it
			raft:  []patch{{"raft.go", "if lastVoteTerm == req.Term && lastVoteCandBytes != nil {", "if false && lastVoteTerm == req.Term && lastVoteCandBytes != nil {"}},
		},
		{
			Name: "vote-in-two-steps", About: "the term of a vote and its candidate are written one after the other (hashicorp/raft#661)", Checkers: lost,
			Package: "raftnode/internal/storage", Test: "TestVoteStore_CrashBetweenTermAndCandidate_LeavesTheOldVote",
			patches: []patch{{"raftnode/internal/storage/vote.go", "if string(key) == voteTerm {", "if false {"}},
			Gap:     "a server has to be killed between the two writes, and be asked again within one election",
		},
		{
			Name: "vote-forgotten", About: "the vote is not written to the disk", Checkers: lost,
			Package: "raftnode/internal/storage", Test: "TestVoteStore_FlippedByte_IsRefusedOrHarmless",
			patches: []patch{{"raftnode/internal/storage/vote.go", "	err := s.guard.write(\"write vote\", func() error {\n", "	err := s.guard.write(\"write vote\", func() error {\n		if string(key) == voteCand {\n			return nil\n		}\n"}},
			Gap:     "a server has to be killed, start, and be asked again within one election",
		},
	}
}

// ofDisks are those that only a loss of power shows: they need the disks of package lossyfs.
func ofDisks() []Mutant {
	lost := []string{"run", "durable", "order", "linearizable", "log", "requests", "lock", "replicas", "positions"}
	return []Mutant{
		{
			Name: "no-sync", About: "neither entries nor votes are synced to the disk", Scenario: "power-loss", Checkers: lost, Refusal: "is corrupt",
			patches: []patch{
				{"raftnode/internal/storage/bolt.go", "&bbolt.Options{\n", "&bbolt.Options{\n\t\tNoSync: true,\n"},
				{"raftnode/internal/storage/log.go", "BoltOptions: options", "BoltOptions: options, NoSync: true"},
				{"raftnode/internal/storage/journal.go", "err = j.file.Sync()", "err = nil"},
			},
		},
		{
			Name: "journal-not-synced", About: "an append does not wait for the sync of the journal", Scenario: "power-loss", Checkers: lost, Refusal: "is corrupt",
			patches: []patch{{"raftnode/internal/storage/journal.go", "		err = j.file.Sync()\n", "		if payload == nil {\n			err = j.file.Sync()\n		}\n"}},
		},
		{
			Name: "no-directory-sync", About: "no directory is synced to the disk", Scenario: "power-loss", Checkers: lost,
			patches: []patch{{"raftnode/internal/storage/dir.go", "	err = f.Sync()\n	return errors.Join", "	return errors.Join"}},
		},
		{
			Name: "failed-sync-ignored", About: "a sync that fails, and that an append waits for, counts as one that did not", Checkers: lost,
			Package: "raftnode/internal/storage", Test: "TestJournal_DiskFails_NothingIsAcknowledged",
			patches: []patch{{"raftnode/internal/storage/journal.go", "err = j.file.Sync()", "_ = j.file.Sync()"}},
			Gap:     "disks do not fail there; nor by bad-disks: what the journal has goes to the log behind it within a second, whose own sync fails as well and ends the server; power would have to be lost before",
		},
	}
}
