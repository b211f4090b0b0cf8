package mutants

// clientMutants returns the mutants that patch lookupclient.
func clientMutants() []Mutant {
	return []Mutant{
		{
			Name:     "no-self-fence",
			About:    "members and lock holders keep acting after their lease has expired",
			Scenario: "pauses-of-owners",
			Checkers: twoOwners,
			patches:  []patch{{"lookupclient/internal/leaseclock/lease.go", "return l.kept().Left(lease.Instant(now))", "return time.Hour"}},
		},
		{
			Name:     "members-from-the-answer",
			About:    "a member counts its lease from the response instead of the request (M2)",
			Checkers: twoOwners,
			patches: []patch{{
				"lookupclient/member_loop.go",
				"		if requestedAt, ok := l.keepalives.Answered(x.Alive.Nonce); ok {\n			l.renewLease(time.Duration(requestedAt), ",
				"		if _, ok := l.keepalives.Answered(x.Alive.Nonce); ok {\n			l.renewLease(l.m.config.Now(), ",
			}},
		},
		{
			Name: "lookup-outlasts-release", About: "a lookup confirms an epoch that the member has released since (M5)",
			Package: "lookupclient", Test: "TestActivationTable_RandomOrder", Checkers: twoOwners,
			Gap:     "a whole release must fit between a response and its handling",
			patches: []patch{{"lookupclient/activation_table.go", "		t.endedEpochs.Add(1)\n", ""}},
		},
		{
			Name:     "released-and-begun",
			About:    "a member restarts a released epoch, and mistakes the response to the release for a confirmation",
			Checkers: twoOwners,
			patches: []patch{
				{"lookupclient/internal/reports/queue.go", "x != nil && x.kind != Ready", "x != nil && x.kind == Ready"},
				{"lookupclient/internal/reports/queue.go", "x == nil || h.GetNonce() < x.firstNonce", "x == nil"},
			},
		},
		{
			Name: "released-while-it-runs", About: "a member releases an activation before it has stopped (M6)", Checkers: twoOwners,
			patches: []patch{{
				"lookupclient/activation_state.go",
				"		a.running = true\n",
				"",
			}},
		},
		{
			Name: "batch-responds-early", About: "State.Batch responds before its write", Checkers: []string{"updates"},
			patches: []patch{{
				"lookupclient/state_batch_write.go",
				"	b.last.value, err = b.cell.commit(ctx, b.written, b.last.header, true)\n",
				"	b.last.value, err = b.written, nil\n	b.cell.value.Store(new(b.written))\n	go b.cell.write(ctx, b.written, b.last.header)\n",
			}},
		},
		{
			Name:     "streams-stay-open",
			About:    "WebSockets and gRPC streams keep working after their activation has ended",
			Scenario: "streams",
			Checkers: []string{"streams"},
			patches: []patch{
				{
					"lookupclient/internal/route/stream.go",
					"	canceled := a.Lifetime().Done()\n",
					"	<-done\n	if done != nil {\n		return false\n	}\n	canceled := a.Lifetime().Done()\n",
				},
				{"lookupclient/grpcroute/serverstream.go", "return s.ended.Load() || s.activation.LeaseLeft() <= 0", "return false"},
				{
					"lookupclient/httproute/upgrade.go",
					"c.Conn.Read(p)\n	if c.activation.LeaseLeft() <= 0 {",
					"c.Conn.Read(p)\n	if false {",
				},
				{
					"lookupclient/httproute/upgrade.go",
					"(int, error) {\n	if c.activation.LeaseLeft() <= 0 {",
					"(int, error) {\n	if false {",
				},
			},
		},
		{
			Name:     "sessions-from-the-answer",
			About:    "a session counts its lease from the response instead of the request",
			Checkers: twoHolders,
			Seeds:    300, // about one seed in forty detects it
			patches: []patch{{
				"lookupclient/lock_session.go",
				"s.lease.Extend(requestedAt, resp.Ttl.AsDuration())",
				"s.lease.Extend(s.now(), resp.Ttl.AsDuration())",
			}},
		},
		{
			Name:     "retry-is-another-request",
			About:    "a client gives each attempt of a write a new request ID",
			Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{
				{
					"lookupclient/conn_retry.go",
					"		e := c.classify(ctx, err, x.isWrite)\n",
					"		e := c.classify(ctx, err, x.isWrite)\n		if x.idempotent {\n			x.req.GetRetry().RequestId = ulid.Make().String()\n		}\n",
				},
				{"lookupclient/conn_retry.go", "	r.Again = r.Again || isUnknown(e)\n", ""},
			},
		},
		{
			Name:     "pipeline-wrong-item",
			About:    "a client gives a result on a pipeline to the next call of the group",
			Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{{"lookupclient/internal/pipeline/stream.go", "		deliveries = append(deliveries, delivery{",
				"		if next := position + 1; next < len(g.calls) && g.calls[next] != nil {\n			g.calls[position], g.calls[next] = g.calls[next], g.calls[position]\n		}\n		deliveries = append(deliveries, delivery{"}},
		},
		{
			Name:     "group-retry-is-another-request",
			About:    "a client retries a call of a group under a request ID that the server did not derive for it",
			Checkers: wrongResult,
			Package:  "lookupclient/internal/integration", Test: "TestGroup_BrokenStream_AppliesOnce",
			patches: []patch{{
				"internal/callgroup/builder.go",
				"requestID(b.base, len(b.Message.NameLengths)).String()",
				"requestID(b.base, Span+len(b.Message.NameLengths)).String()",
			}},
		},
		{
			Name: "group-shares-request-id", About: "all calls of a group have one request ID", Checkers: wrongResult,
			Package: "lookupclient/internal/integration", Test: "TestGroup_BrokenStream_AppliesOnce",
			patches: []patch{{
				"internal/callgroup/group.go",
				"base[6]^byte((position+1)>>8), base[7]^byte(position+1)",
				"base[6], base[7]^1",
			}},
		},
		{
			Name: "group-replaces-request-id", About: "a write that has a request ID gets another one on a pipeline", Checkers: wrongResult,
			Package: "internal/callgroup", Test: "TestRequestIDs",
			patches: []patch{{"internal/callgroup/builder.go", "requestID(parseULID(r.GetRetry().RequestId), 0)", "ulid.Make()"}},
		},
		{
			Name:     "group-declines-sent-calls",
			About:    "after a pipeline breaks, a client takes calls that it has sent for not started",
			Checkers: wrongResult,
			Package:  "lookupclient/internal/pipeline", Test: "TestGroup_PartialResults",
			patches: []patch{{"lookupclient/internal/pipeline/stream.go", "	if err != io.EOF {", "	if err != io.EOF && false {"}},
		},
		{
			Name:     "pipeline-applies-twice",
			About:    "after a pipeline breaks, a client sends its calls again as new requests",
			Checkers: append([]string{"lock"}, wrongResult...),
			patches: []patch{{"lookupclient/conn_attempt.go", "	if !pipelined {\n",
				"	if req, ok := rpc.args.(apiv1.Retried); ok && pipelined && apiv1.HidesOutcome(err) {\n		id := []byte(req.GetRetry().RequestId)\n		id[12], id[13], id[14] = 'Z', 'Z', 'Z'\n		req.GetRetry().RequestId, pipelined = string(id), false\n		route.NotSent()\n	}\n	if !pipelined {\n"}},
		},
		{
			Name:     "cache-believed",
			About:    "a client keeps serving from its cache although it no longer receives invalidations",
			Checkers: []string{"order", "linearizable"},
			Package:  "lookupclient/internal/integration", Test: "TestCache_BypassedWhilePartitioned",
			patches: []patch{{"lookupclient/client_cachewatch.go", "w.syncedWithin(watchIdleTimeout)", "w.syncedAt.Load() > 0"}},
			Gap:     "the workload's clients have no cache: cached results may be stale, so there is no order to check",
		},
	}
}
