package mutants

// apiMutants returns the mutants that patch the handlers, the leader's driver and the event streams.
func apiMutants() []Mutant {
	return []Mutant{
		{
			Name: "lease-answers-anything", About: "a server serves unsettled lookups under its read lease (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/api/read.go", "case !f(v):", "case !f(v) && false:"}},
		},
		{
			Name:     "pipeline-serves-pending",
			About:    "a pipeline serves a lookup under the read lease although the owner has not confirmed (H3)",
			Checkers: append([]string{"owner"}, staleRead...),
			patches: []patch{{
				"raftnode/internal/api/pipeline/receiver.go",
				"found[i].Entry.Phase != placement.Settled {",
				"found[i].Owner == nil {",
			}},
		},
		{
			Name: "revealed-early", About: "a member's release is acknowledged before all servers see it (S7)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_ReleaseWaitsForHolders",
			patches: []patch{{"raftnode/internal/api/memberstream/reports.go", "raftgroup.Complete(m.Group.View(), removed)", "true"}},
			Gap:     "in the simulation, a member never passes that acknowledgment on to a client",
		},
		{
			Name:     "keepalive-without-pulse",
			About:    "the leader renews member leases without confirming its leadership (M2)",
			Checkers: twoOwners,
			patches: []patch{{
				"raftnode/internal/leader/driver.go",
				"	p, err := d.group.CheckLeadership(ctx, maxDelay)\n",
				"	p, err := raftgroup.LeadershipCheck{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n",
			}},
		},
		{
			Name:     "ack-before-commit",
			About:    "a removal is acknowledged when it is proposed, not when it is committed",
			Checkers: append([]string{"order", "linearizable"}, twoOwners...),
			patches: []patch{{"raftnode/internal/api/remove.go", "	r, err := t.Propose(ctx, command)\n",
				"	if ctx.Err() == nil {\n		go func() { _, _ = t.Propose(context.WithoutCancel(ctx), command) }()\n		return &apiv1.RemoveResponse{Done: true, Read: s.ReadInfo(ctx, t.Group.View())}, nil\n	}\n	r, err := t.Propose(ctx, command)\n"},
				unbatchedRemovals},
		},
		{
			Name: "session-without-pulse", About: "the leader renews lock sessions without confirming its leadership", Checkers: twoHolders,
			Seeds: 300, // about one seed in fifty detects it
			patches: []patch{{
				"raftnode/internal/leader/locks.go",
				"	p, err := d.group.CheckLeadership(ctx, d.config.BatchDelay)\n",
				"	p, err := raftgroup.LeadershipCheck{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n",
			}},
		},
		{
			Name:     "refusal-of-what-was-done",
			About:    "some moves are reported as rejected although they were applied",
			Checkers: wrongResult,
			patches: []patch{{
				"raftnode/internal/api/move.go",
				"	return m.await(ctx, s, wait)\n",
				"	resp, err := m.await(ctx, s, wait)\n	if resp.GetDone() && resp.Placement.Epoch>>12%3 == 0 {\n		return nil, apimsg.MemberUnknown(req.To)\n	}\n	return resp, err\n",
			}},
		},
		{
			Name: "breaks-nothing", About: "BreakLock reports success without breaking the lock", Checkers: []string{"requests"},
			patches: []patch{{
				"raftnode/internal/api/locks.go",
				"	r, err := t.Propose(ctx, c)\n	if err != nil {\n		return nil, err\n	}\n	if err := lockError(t, req.Name, &r); err != nil {\n		return nil, err\n	}\n	v := t.Group.View()\n",
				"	v := t.Group.View()\n	r := fsm.Result{Verdict: placement.Done}\n",
			}},
		},
		{
			Name: "watch-skips", About: "a resumed watch skips the events of the next index", Checkers: wrongEvents,
			patches: []patch{{
				"raftnode/internal/consensus/events/read.go",
				"return k != nil && k.Index > index //",
				"return k != nil && k.Index > index+1 //",
			}},
		},
		{
			Name: "watch-repeats", About: "a resumed watch repeats the events of the index that it resumes from", Checkers: wrongEvents,
			patches: []patch{{
				"raftnode/internal/consensus/events/read.go",
				"return k != nil && k.Index > index //",
				"return k != nil && k.Index >= index //",
			}},
		},
		{
			Name:     "watch-drops",
			About:    "the event ring holds sixteen events, and watchers are not notified when it overflows",
			Checkers: wrongEvents,
			patches: []patch{
				{"raftnode/internal/consensus/events/ring.go", "EventsMax = 1 << 16", "EventsMax = 1 << 4"},
				{"raftnode/internal/consensus/events/ring.go", "slabEvents = 64", "slabEvents = 16"}, // it must divide EventsMax
				{"raftnode/internal/consensus/events/read.go", "index >= ext.after\n", "true\n"},
				{"raftnode/internal/api/watch/watcher.go", "	if !ok {\n		return 0, w.reset(ctx, apiv1.WatchReset_BEHIND)\n	}\n	for i",
					"	if !ok {\n		after, _ := w.ring.Span()\n		w.at, _ = w.ring.After(after)\n		return 1, nil\n	}\n	for i"},
			},
		},
		{
			Name: "watch-reorders", About: "a resumed watch gets the events that it missed in reverse order", Checkers: wrongEvents,
			patches: []patch{
				{"raftnode/internal/api/watch/watcher.go", "	lost     bool ", "	again  bool\n	lost     bool "},
				{
					"raftnode/internal/api/watch/service.go",
					"		w.at, w.index = at, index\n",
					"		w.at, w.index, w.again = at, index, true\n",
				},
				{
					"raftnode/internal/api/watch/watcher.go",
					"	for i := range n {\n		if err := w.emit(w.at",
					"	again := w.again\n	w.again = again && n == 0\n	for i := range n {\n		if again {\n			i = n - 1 - i\n		}\n		if err := w.emit(w.at",
				},
			},
		},
	}
}

// unbatchedRemovals sends the removals on a pipeline through the code of a unary call, for the mutants of that code.
var unbatchedRemovals = patch{"raftnode/internal/api/pipeline/call.go", "r.Retry, r.Epoch == 0\n", "r.Retry, false\n"}
