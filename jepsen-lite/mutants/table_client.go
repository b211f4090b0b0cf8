package mutants

// clientMutants returns the mutants that patch lookupclient.
func clientMutants() []Mutant {
	return []Mutant{
		{
			Name: "no-self-fence", About: "members and holders of locks go on when their lease has run out", Scenario: "pauses-of-owners", Checkers: twoOwners,
			patches: []patch{{"lookupclient/life.go", "return l.lease().Left(lease.Instant(now))", "return time.Hour"}},
		},
		{
			Name: "members-from-the-answer", About: "a member counts its lease from the answer, and not from when it asked (M2)", Checkers: twoOwners,
			patches: []patch{{"lookupclient/loop.go", "		if asked, ok := l.asking.Answered(x.Alive.Nonce); ok {\n			l.kept(time.Duration(asked), ", "		if _, ok := l.asking.Answered(x.Alive.Nonce); ok {\n			l.kept(l.m.config.Now(), "}},
		},
		{
			Name: "released-and-begun", About: "a member begins what it has released, and takes the answer to the release for the consent", Checkers: twoOwners,
			patches: []patch{
				{"lookupclient/hosting.go", "r != nil && r.kind != ready {\n		// Invariant", "r != nil && r.kind == ready {\n		// Invariant"},
				{"lookupclient/hosting.go", "r == nil || o.Held.GetNonce() < r.first", "r == nil"},
			},
		},
		{
			Name: "released-while-it-runs", About: "a member releases an activation before it has stopped (M6)", Checkers: twoOwners,
			patches: []patch{{"lookupclient/hosting.go", "	l.m.call(func() { run(a) }, func() { l.m.post(func() { l.ended(a) }) })\n", "	context.AfterFunc(a.ctx, func() { l.m.post(func() { l.ended(a) }) })\n	l.m.call(func() { run(a) }, func() {})\n"}},
		},
		{
			Name: "sessions-from-the-answer", About: "a session counts its lease from the answer, and not from when it asked", Checkers: twoHolders,
			Seeds:   300, // one of forty finds it
			patches: []patch{{"lookupclient/locksession.go", "s.life.extend(asked, resp.Ttl.AsDuration())", "s.life.extend(s.now(), resp.Ttl.AsDuration())"}},
		},
		{
			Name: "retry-is-another-request", About: "a client gives each try of a change a request id of its own", Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{
				{"lookupclient/retry.go", "		e := c.classify(ctx, err, x.changes)\n", "		e := c.classify(ctx, err, x.changes)\n		if x.safe {\n			x.req.GetRetry().RequestId = ulid.Make().String()\n		}\n"},
				{"lookupclient/retry.go", "if r.Again = r.Again || isUnknown(e); r.Again {", "if r.Again {"},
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
