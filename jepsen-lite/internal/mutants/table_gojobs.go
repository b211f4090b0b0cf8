package mutants

// goJobMutants returns the mutants that patch the jobs and messages of lookupclient.State. A row of TestJobs
// in test/database detects each.
func goJobMutants() []Mutant {
	const (
		deletion = "lookupclient/state_delete.go"
		header   = "internal/keywork/jobrow/header.go"
		row      = "lookupclient/state_jobs_row.go"
		run      = "lookupclient/state_jobs_run.go"
		receive  = "lookupclient/state_jobs_receive.go"
		binding  = "lookupclient/internal/jobhook/binding.go"
		post     = "lookupclient/service/post.go"

		rows = "TestJobs"
	)
	return []Mutant{
		goJobMutant("result-without-token", "the result of a job that was just replaced is stored", rows,
			patch{run, "			return nil, errTokenGone\n", "			return j.applyJobChange(v, h, result)\n"}),
		goJobMutant("update-without-token", "a job that was just replaced still changes the value", rows,
			patch{run, "h.Find(token) == nil || attempt.Err() != nil", "attempt.Err() != nil"}),
		goJobMutant("attempt-never-ends", "a goroutine of a failed attempt still changes the value", rows,
			patch{run, "j.updateFor(callCtx, handling, ", "j.updateFor(callCtx, context.WithoutCancel(handling), "}),
		goJobMutant("result-not-kept", "a job runs again after the commit of its result has failed", rows,
			patch{run, "		kept.add(token, result)\n", ""}),
		goJobMutant("refused-result-kept", "a job whose change has refused its result does not run again", rows,
			patch{run, "err == nil || isRefused", "err == nil || isRefused && false"}),
		goJobMutant("handler-error-is-outage", "a failing handler is called every few seconds", rows,
			patch{run, "			err = &jobrow.HandlerError{Err: err}\n", ""}),
		goJobMutant("move-waits-for-job", "a job that ignores its context holds up its key's move", rows,
			patch{run, "	case <-ctx.Done():\n", ""}),
		goJobMutant("job-without-alarm", "a write that lands late adds a job that nothing wakes", rows,
			patch{row, "if change.AlarmMs != 0 {", "if false {"}),
		goJobMutant("job-keeps-key-active", "a waiting job turns off the default IdleTimeout", rows,
			patch{"lookupclient/activation_jobs.go", "return k.a.scope.Context()", "return k.a.Context()"}),
		goJobMutant("leave-aborts-jobs", "a rollout does not let running jobs finish", rows,
			patch{"lookupclient/member_jobs.go", "stopTime == 0 || d.hasEnded", "true"}),
		goJobMutant("senders-hold-alarms", "a receiver gets no alarm for its reply", "TestJobLimits_ReplyGetsAlarm",
			patch{"internal/keywork/messages.go", "	defer key.BeginDelivery()()\n", ""}),
		goJobMutant("key-error-ignored", "a change is stored without the message that it has failed to send", rows,
			patch{"lookupclient/state_key.go", "		k.err = cmp.Or(k.err, err)\n", ""}),
		goJobMutant("retry-changes-token", "the retry of a failed job gets another idempotency key", rows,
			patch{"internal/keywork/jobrow/header_schedule.go", "job.Token += retrySeparator + IdempotencyKey(replaced.Token)", ""}),
		goJobMutant("full-key-cannot-reply", "a message fails for as long as its receiver is full", rows,
			patch{"lookupclient/state_key.go", "limit = jobrow.FinishingBytesMax", ""}),
		goJobMutant("batch-forgets-jobs", "a change of a batch erases the jobs of the earlier ones", rows,
			patch{"lookupclient/state_batch_write.go", "c.apply(v, b.latestHeader())", "c.apply(v, b.cell.storedHeader())"}),
		goJobMutant("delete-keeps-jobs", "State.Delete does not cancel jobs", rows,
			patch{deletion, "h.WithoutJobs(), nil", "h, nil"}),
		goJobMutant("delete-drops-messages", "a deletion drops the messages that are committed", rows,
			patch{header, "return !e.IsMessage() })", "return true })"}),
		goJobMutant("load-drops-floor", "the next owner applies a late copy of a message", rows,
			patch{"internal/keywork/jobrow/header_json.go", "records: stored.Records, floor: stored.Floor}", "records: stored.Records}"}),
		goJobMutant("receipt-not-stored", "a message whose ack is lost is applied again", rows,
			patch{"internal/keywork/jobrow/header_receive.go", "	next.records = records\n", ""}),
		goJobMutant("failed-message-stored", "a message that has failed leaves a part of its change", rows,
			patch{receive, "			if err == nil {\n				*v, isChanged = after, true\n			}\n", "			*v, isChanged = after, true\n"}),
		goJobMutant("loaded-receipt-confirmed", "a receiver confirms a delivery record that may not be durable", rows,
			patch{receive, "ack.Applied > 0 && !j.isWritten", "false"}),
		goJobMutant("empty-key-keeps-alarm", "a canceled job keeps its alarm until its time", rows,
			patch{row, "		j.giveUpAlarm(ctx, previous)\n", ""}),
		goJobMutant("deletion-erases-new-data", "the second write of a deletion erases what a change has stored after it", rows,
			patch{deletion, "!reflect.DeepEqual(written, s.deleted(a.Identity, written))", "reflect.DeepEqual(written, nil)"}),
		goJobMutant("deletion-drops-receipts", "a deletion drops the receipts that it could not move", rows,
			patch{"lookupclient/sqlstate/once_move.go", "		call.warnOfFailedMove(err)\n		return false\n", ""}),
		goJobMutant("plain-state-loads-jobs", "a State without jobs loads a row with one, and erases it", rows,
			patch{binding, `return header == ""`, "return true"}),
		goJobMutant("wrapper-erases-jobs", "a wrapper of the Store that drops its context erases the jobs", rows,
			patch{binding, "if t.mayBeBound(rowID{t, id, epoch}) {", "if false {"}),
		goJobMutant("last-claim-has-header", "a wrapper that also claims a second table erases the jobs", "TestJobs_Wrappers",
			patch{binding, "	bound := rows[i]\n", "	bound := rows[i]\n	bound.header = rows[len(rows)-1].header\n"}),
		goJobMutant("copy-gets-header", "a wrapper that also writes a second table copies the jobs", "TestJobs_Wrappers",
			patch{binding, "return row.header, nil", "return c.bound.header, nil"}),
		goJobMutant("clients-send-messages", "a delivery needs no member's secret", rows,
			patch{post, "case s.post.Admit(w, req, trust.Admit):", "default:"}),
		goJobMutant("sender-kind-unchecked", "a process sends in the name of a kind that its certificate lacks", "TestJobs_Certificates",
			patch{"internal/keywork/post.go", "allowsKind(w, req, SenderOf(req).Kind)", "true"}),
		goJobMutant("receiver-kind-unchecked", "a process sends to a kind that its certificate lacks", "TestJobs_Certificates",
			patch{"internal/keywork/post.go", "allowsKind(w, req, ReceiverOf(req).Kind)", "true"}),
	}
}

// goJobMutant returns a mutant that a test in test/database detects.
func goJobMutant(name, about, test string, patches ...patch) Mutant {
	return Mutant{
		Name: "go-" + name, About: about, Checkers: []string{"durable"},
		Package: "test/database", Test: test, Gap: "the workloads have no SQL database", patches: patches,
	}
}
