package mutants

// apiMutants returns the mutants that patch the handlers, the leader's driver and the events.
func apiMutants() []Mutant {
	return []Mutant{
		{
			Name: "lease-answers-anything", About: "a server answers under its read lease also what is not settled there (H3)", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/api/reading.go", "case !f(v):", "case !f(v) && false:"}},
		},
		{
			Name: "revealed-early", About: "a member is told of its release before everybody sees it (S7)", Checkers: staleRead,
			Package: "raftnode", Test: "TestReadLease_Released_IsAnsweredWhenAllSeeIt",
			patches: []patch{{"raftnode/internal/api/memberreports.go", "group.Complete(m.group.View(), removed)", "true"}},
			Gap:     "nobody else hears of it from the member",
		},
		{
			Name: "keepalive-without-pulse", About: "who believes to lead answers keepalives without a pulse (M3)", Checkers: twoOwners,
			patches: []patch{{"raftnode/internal/leader/driver.go", "	p, err := d.group.Pulse(ctx, patience)\n", "	p, err := group.Pulse{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n"}},
		},
		{
			Name: "ack-before-commit", About: "a removal is acknowledged when it is proposed, and not when it is committed", Checkers: append([]string{"order", "linearizable"}, twoOwners...),
			patches: []patch{{"raftnode/internal/api/remove.go", "	r, err := t.propose(ctx, command)\n",
				"	if ctx.Err() == nil {\n		go func() { _, _ = t.propose(context.WithoutCancel(ctx), command) }()\n		return &apiv1.RemoveResponse{Done: true, Read: s.proof(ctx, t.group.View())}, nil\n	}\n	r, err := t.propose(ctx, command)\n"}},
		},
		{
			Name: "session-without-pulse", About: "who believes to lead gives sessions more time without a pulse", Checkers: twoHolders,
			Seeds:   300, // one of fifty finds it
			patches: []patch{{"raftnode/internal/leader/locks.go", "	p, err := d.group.Pulse(ctx, d.config.Patience)\n", "	p, err := group.Pulse{T0: d.config.Now(), Tenure: d.tenure}, error(nil)\n"}},
		},
		{
			Name: "refusal-of-what-was-done", About: "some moves are refused when they have been made", Checkers: wrongResult,
			patches: []patch{{"raftnode/internal/api/move.go", "	return m.await(ctx, s, wait)\n", "	resp, err := m.await(ctx, s, wait)\n	if resp.GetDone() && resp.Placement.Epoch>>12%3 == 0 {\n		return nil, memberUnknown(req.To)\n	}\n	return resp, err\n"}},
		},
		{
			Name: "breaks-nothing", About: "who breaks a lock is told that it is done, and it is not", Checkers: []string{"requests"},
			patches: []patch{{"raftnode/internal/api/locks.go", "	r, err := t.propose(ctx, c)\n	if err != nil {\n		return nil, err\n	}\n	if err := lockError(t, req.Name, &r); err != nil {\n		return nil, err\n	}\n	v := t.group.View()\n", "	v := t.group.View()\n	r := fsm.Result{Verdict: placement.Done}\n"}},
		},
		{
			Name: "watch-skips", About: "a watcher that goes on misses what happened at the index behind that", Checkers: wrongEvents,
			patches: []patch{{"raftnode/internal/events/read.go", "return k != nil && k.Index > index //", "return k != nil && k.Index > index+1 //"}},
		},
		{
			Name: "watch-repeats", About: "a watcher that goes on is told once more what happened at the index that it goes on from", Checkers: wrongEvents,
			patches: []patch{{"raftnode/internal/events/read.go", "return k != nil && k.Index > index //", "return k != nil && k.Index >= index //"}},
		},
		{
			Name: "watch-drops", About: "events for which there is no room are dropped, and watchers are not told so; there is room for sixteen", Checkers: wrongEvents,
			patches: []patch{
				{"raftnode/internal/events/ring.go", "EventsMax = 1 << 16", "EventsMax = 1 << 4"},
				{"raftnode/internal/events/read.go", "index >= there.after\n", "true\n"},
				{"raftnode/internal/api/watcher.go", "	if !ok {\n		return 0, w.reset(ctx, apiv1.WatchReset_BEHIND)\n	}\n	for i",
					"	if !ok {\n		after, _ := w.ring.Span()\n		w.at, _ = w.ring.After(after)\n		return 1, nil\n	}\n	for i"},
			},
		},
		{
			Name: "watch-reorders", About: "a watcher that goes on is told the newest first of what it has missed", Checkers: wrongEvents,
			patches: []patch{
				{"raftnode/internal/api/watcher.go", "	lost   bool ", "	again  bool\n	lost   bool "},
				{"raftnode/internal/api/watch.go", "		w.at, w.index = at, index\n", "		w.at, w.index, w.again = at, index, true\n"},
				{"raftnode/internal/api/watcher.go", "	for i := range n {\n		if err := w.tell(w.at", "	again := w.again\n	w.again = again && n == 0\n	for i := range n {\n		if again {\n			i = n - 1 - i\n		}\n		if err := w.tell(w.at"},
			},
		},
	}
}
