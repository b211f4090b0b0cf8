package mutants

import (
	"path"
	"slices"
)

// jobRule is a rule of jobs or messages, with the patch that removes it, and the test that then fails.
type jobRule struct{ name, about, test, file, text, with string }

// jobMutants returns the mutants that break the rules in docs/internals/jobs.md.
func jobMutants() []Mutant {
	return slices.Concat(
		mutantsOf("internal/keywork/runner", "progress", runnerRules),
		mutantsOf("internal/keywork/runner", "requests", messageRules),
		mutantsOf("internal/keywork/runner", "requests", repairRules),
		mutantsOf("internal/keywork", "requests", postRules),
		mutantsOf("internal/keywork", "requests", hostRules),
		mutantsOf("internal/keywork/jobrow", "requests", rowRules),
		mutantsOf("cmd/internal/agent", "requests", agentJobRules),
	)
}

func mutantsOf(pkg, checker string, rules []jobRule) (list []Mutant) {
	for _, r := range rules {
		list = append(list, Mutant{
			Name: r.name, About: r.about, Checkers: []string{checker}, Package: pkg, Test: r.test, Gap: "the workloads have no jobs",
			patches: []patch{{path.Join(pkg, r.file), r.text, r.with}},
		})
	}
	return list
}

var runnerRules = []jobRule{
	{
		"job-starts-early", "a job starts before its time", "TestJob_RunsAtItsTimeWithOneWrite",
		"sequence.go", "case due <= now:", "case true:",
	},
	{
		"job-without-timer", "a later job waits for an alarm", "TestJob_RunsAtItsTimeWithOneWrite",
		"sequence.go", "seq.timer.Reset(delay)", "seq.timer.Stop()",
	},
	{
		"first-attempt-stored", "each job costs a further write", "TestJob_RunsAtItsTimeWithOneWrite",
		"attempt.go", "if !a.mayStartUnrecorded {", "if true {",
	},
	{
		"crash-not-recorded", "a job that kills its process runs again without a backoff", "TestJob_CrashesBackOff",
		"attempt.go", "e.WasAddedUnder(a.queue.epoch)", "true",
	},
	{
		"crash-never-stuck", "a job that kills its process raises no alert", "TestJob_CrashesBackOff",
		"attempt.go", "a.observeFailure(Attempt{Number: tries,", "q.observe(a.entry, Attempt{Number: tries,",
	},
	{
		"move-counts", "a job that outlasts rollouts uses up its attempts", "TestSeededTiming",
		"attempt.go", "\tif a.isRecorded {", "\tif false {",
	},
	{
		"neighbours-crash-counts", "a job that kills its process uses up the attempts of others", "TestJob_NeighboursCrashDoesNotCount",
		"attempt.go", "isSuspect && a.entry.Suspects == 1", "isSuspect",
	},
	{
		"suspects-wait-for-results", "each round of suspects delays the next by the whole time of its jobs", "TestSeededCrashes",
		"attempt.go", "\t\t\ta.suspect.endProbation()\n", "",
	},
	{
		"crash-leaves-no-error", "the retry of a job that a crash has interrupted gets another idempotency key", "TestJob_RetryAfterCrashKeepsToken",
		"attempt.go", "if a.reason == \"\" &&", "if false &&",
	},
	{
		"retry-not-recorded", "a side effect repeats throughout an outage of the database", "TestJob_WaitsForDatabase",
		"attempt.go", "a.mayStartUnrecorded, a.hasOutcome = false, false", "a.hasOutcome = false",
	},
	{
		"retry-without-pause", "an outage is retried every 0.7 s", "TestJob_Backoff",
		"sequence.go", "max(a.retryAt.UnixMilli(), time.Now().Add(retryPause).UnixMilli())", "time.Now().Add(retryPause).UnixMilli()",
	},
	{
		"handler-backoff-short", "a handler's error repeats its side effect every 4 s", "TestJob_Backoff",
		"failure.go", "limit := jobBackoffMax", "limit := waitMax",
	},
	{
		"outage-backoff-long", "a job waits for up to an hour after an outage", "TestJob_Backoff",
		"failure.go", "retryTime(a.waits, waitMax)", "retryTime(a.waits, jobBackoffMax)",
	},
	{
		"wait-writes", "each retry in an outage rewrites the row", "TestJob_Backoff",
		"failure.go", "if isNewReason ||", "if true || isNewReason ||",
	},
	{
		"never-stuck", "a job that keeps failing raises no alert", "TestStuck_AfterTenMinutes",
		"failure.go", ">= stuckWait {", ">= 100*stuckWait {",
	},
	{
		"unknown-job-runs", "a release runs a job whose name it lacks", "TestJob_UnknownNameWaits",
		"sequence.go", "case !q.key.HasJob(first.Name):", "case false:",
	},
	{
		"canceled-job-goes-on", "a canceled job is not aborted", "TestJob_Aborts",
		"queue.go", "e.sequence.cancel(errCanceled)", "_ = errCanceled",
	},
	{
		"abort-is-failure", "an aborted attempt is stored as a failure", "TestJob_Aborts",
		"attempt.go", "case ctx.Err() != nil:", "case false:",
	},
	{
		"closed-queue-starts", "an activation that has ended starts a delivery", "TestQueue_ClosedStartsNothing",
		"sequence.go", "seq.cancel != nil || q.lifetime.Err() != nil", "seq.cancel != nil",
	},
	{
		"jobs-unlimited", "any number of jobs run at once", "TestRunner_LimitsEachName",
		"attempt.go", "cmp.Or(policy.MaxRunning, jobrow.RunningMax)", "cmp.Or(policy.MaxRunning, 2*jobrow.RunningMax)",
	},
	{
		"policy-limit-ignored", "more jobs run at once than their policy allows", "TestPolicy_MaxRunning",
		"attempt.go", "cmp.Or(policy.MaxRunning, jobrow.RunningMax)", "cmp.Or(0, jobrow.RunningMax)",
	},
	{
		"timeout-is-outage", "a job that times out repeats its side effect within seconds", "TestPolicy_TimeoutIsFailureOfHandler",
		"policy.go", "return &jobrow.HandlerError{Err: late}", "return late",
	},
	{
		"hang-never-stuck", "a job that hangs raises no alert", "TestStuck_JobThatHangs",
		"hang.go", "silence.Reset(stuckWait)", "silence.Reset(100 * stuckWait)",
	},
	{
		"hang-count-not-stored", "a slow job gets ten minutes again on each new owner", "TestHang_SlowJobFinishes",
		"attempt.go", "max(a.hungAttempts, e.Hangs)", "max(a.hungAttempts, 0)",
	},
	{
		"jobs-share-limit", "one slow job delays those with other names", "TestRunner_LimitsEachName",
		"attempt.go", "jobName: a.entry.Name", "jobName: \"all\"",
	},
	{
		"drain-starts-job", "a draining member starts a job that it may have to abort", "TestDrain_MovesInsteadOfStarting",
		"drain.go", "\tr.beginDraining()\n", "",
	},
	{
		"drain-waits-for-slot", "a key whose job waits for a slot does not move during a drain", "TestDrain_EndsWaitForSlot",
		"attempt.go", "func() { cancel(errDrains) }", "func() {}",
	},
	{
		"drain-ignores-jobs", "a drain does not wait for running jobs", "TestDrain_MovesAfterResult",
		"drain.go", "r.running == 0 && r.idle != nil", "r.idle != nil",
	},
	{
		"move-aborts-job", "a key moves although it has a running job", "TestDrain_WaitsForRunningJob",
		"drain.go", "d.runningJobs > 0 || d.isOver", "d.isOver",
	},
}

var rowRules = []jobRule{
	{
		"alarm-not-ahead", "each job that is due causes an alarm", "TestAlarmTime",
		"entry.go", "max(atMs, time.Now().Add(RecoveryDelay).UnixMilli())", "atMs",
	},
	{
		"floor-falls", "the record of an old message lowers the floor", "TestHeader_Receive",
		"header_receive.go", "max(next.floor, m.Stamp)", "m.Stamp",
	},
	{
		"floor-before-receipt", "a message that has a record is refused", "TestHeader_Receive",
		"header_receive.go", "Contains(records, DeliveryRecord(m.Token)):", "Contains(records, DeliveryRecord(m.Token)) && m.Stamp > h.floor:",
	},
	{
		"receipts-unlimited", "a key's records grow without a limit", "TestHeader_Receive",
		"header_receive.go", "case len(records) >= DeliveryRecordsMax:", "case false:",
	},
	{
		"stamp-falls", "a late amendment lowers a message's stamp", "TestHeader_Amend",
		"header.go", "e.Stamp = max(e.Stamp, a.Stamp)", "if a.Stamp != 0 {\n\t\te.Stamp = a.Stamp\n\t}",
	},
	{
		"floor-not-stored", "a header with only a floor counts as empty", "TestHeader_Amend",
		"header_json.go", " && h.floor == 0", "",
	},
}

var messageRules = []jobRule{
	{
		"message-without-receipt", "a message whose ack is lost is applied again", "TestSeeded",
		"../jobrow/header_receive.go", "case slices.Contains(records, DeliveryRecord(m.Token)):", "case false:",
	},
	{
		"floor-not-checked", "a late copy is applied after its record is gone", "TestSeeded",
		"../jobrow/header_receive.go", "case m.Stamp <= h.floor:", "case false:",
	},
	{
		"floor-not-raised", "a forgotten record leaves no floor", "TestSeeded",
		"../jobrow/header_receive.go", "max(next.floor, m.Stamp)", "max(next.floor, 0)",
	},
	{
		"receipt-stays", "a receiver keeps each record", "TestSeeded",
		"../jobrow/header_receive.go", "return forgotten[r]", "return false",
	},
	{
		"credit-without-debit", "a receiver applies a message that the database has lost", "TestSeededFailovers",
		"../jobrow/header_receive.go", "next.withCause(NewCause(d.Commit, Pending, d.Messages[:ack.Applied])), ack", "&next, ack",
	},
	{
		"debit-without-credit", "a sender finishes a message whose change the database has lost", "TestSeededFailovers",
		"delivery.go", "if ack.Applied > 0 && !d.IsForget {", "if false {",
	},
	{
		"forgotten-too-early", "a receiver forgets a message whose sender has lost that it is sent", "TestSeededFailovers",
		"../jobrow/header_receive.go", "next.withCause(NewCause(d.Commit, Sent, d.Messages))", "&next",
	},
	{
		"message-overtakes", "a message is applied although an earlier one has failed", "TestSeeded",
		"../jobrow/header_receive.go", "new(*HandlerError))\n\t\t\t\tbreak messages", "new(*HandlerError))\n\t\t\t\tcontinue",
	},
	{
		"refused-is-sent", "a sender takes a refused message for applied", "TestSeeded",
		"delivery.go", "isApplied := i < ack.Applied;", "isApplied := i < ack.Applied || ack.Floor > 0;",
	},
	{
		"removed-before-forget", "a sender removes a message whose record remains", "TestSeeded",
		"delivery.go", "case isApplied && d.IsForget:", "case isApplied:",
	},
	{
		"stamp-trusts-clock", "a message waits until the sender's clock has passed the floor", "TestMessage_PassesSkewedFloor",
		"delivery.go", "max(now.UnixMilli(), ack.Floor+stampLead.Milliseconds())", "now.UnixMilli()",
	},
	{
		"forget-at-once", "a record is forgotten at once, so the floor refuses pending messages", "TestMessage_LeavesOnlyFloor",
		"delivery.go", "At: now.Add(forgetDelay).UnixMilli()", "At: now.UnixMilli()",
	},
	{
		"delivery-unlimited", "a delivery has any number of messages", "TestMessage_LeavesOnlyFloor",
		"sequence.go", "min(len(seq.entries), deliveryMax)", "len(seq.entries)",
	},
	{
		"new-message-ends-backoff", "each new message repeats an earlier one that has failed", "TestMessage_FailureHoldsUpOnlyItsRoute",
		"sequence.go", "case due <= now:", "case min(due, last.At) <= now:",
	},
	{
		"waiting-messages-stay-due", "the messages behind a failed one keep the alarm due", "TestMessage_BehindFailedOneIsNotDue",
		"failure.go", "append(a.postponements(record.At), record)...", "record",
	},
	{
		"any-ack-fits", "an empty ack repeats its delivery without a pause", "TestMessage_PausesAfterBadReply",
		"delivery.go", `a.Failure != "" || a.Floor >= d.Messages[a.Applied].Stamp`, "true",
	},
	{
		"delivery-never-ends", "a silent receiver keeps its slot", "TestMessage_SilentReceiverDelaysNoOtherKind",
		"delivery.go", "WithTimeout(ctx, DeliveryTimeout)", "WithCancel(ctx)",
	},
	{
		"old-backoff-stays", "a message waits for the hour that an old row has", "TestMessage_EndsLongBackoff",
		"sequence.go", "if e.IsMessage() && e.At >", "if false && e.At >",
	},
	{
		"slow-delivery-keeps-slot", "a lost process delays all messages to its kind", "TestMessage_LimitsOpenDeliveries",
		"slots.go", "\t\tofKind.free()\n", "\t\t_ = ofKind\n",
	},
	{
		"gone-message-repeats", "a message that has left the row is delivered without a pause", "TestMessage_GoneFromRowIsDropped",
		"delivery.go", "\tq.dropUnamended(amendments)\n", "",
	},
}

var postRules = []jobRule{
	{
		"client-sends-message", "a client can send a message", "TestPost_AdmitsOnlyMembers",
		"post.go", `secret == "" || !p.isSender(req.Context(), hashOf(secret))`, `secret == ""`,
	},
	{
		"unrouted-delivery", "a process forwards a delivery with its own certificate", "TestPost_NeedsRouteAndBothKinds",
		"post.go", "req.Header[headerRoute] != nil", "true",
	},
	{
		"label-is-secret", "a reader of the labels can send a message", "TestPost_AdmitsOnlyMembers",
		"post.go", "return hex.EncodeToString(sum[:16])", "return secret + hex.EncodeToString(sum[:0])",
	},
	{
		"new-sender-refused", "a receiver refuses a member that is newer than its list", "TestPost_AdmitsOnlyMembers",
		"post.go", "if !list.began.Before(arrived) {", "if !list.began.Before(arrived) || !list.began.IsZero() {",
	},
	{
		"strangers-list-members", "each forged delivery causes a call to the leader", "TestPost_LimitsListings",
		"post.go", "\ttime.Sleep(time.Until(previous.began.Add(listInterval)))\n", "",
	},
	{
		"failed-list-forgets", "a receiver forgets its senders while the cluster has no leader", "TestPost_LimitsListings",
		"post.go", "values = previous.values", "values = nil",
	},
	{
		"body-names-sender", "a delivery's body can name kinds that its certificate lacks", "TestPost_IgnoresIdentitiesInBody",
		"post.go", "\td.From, d.To = SenderOf(req).String(), ReceiverOf(req).String()\n", "",
	},
	{
		"any-response-is-ack", "an older member's service can acknowledge a message", "TestPost_NeedsAckHeader",
		"post.go", `resp.Header.Get(headerAck) == ""`, "false",
	},
	{
		"ack-despite-failed-write", "a receiver acknowledges messages that it has not stored", "TestPost_FailedWriteAppliesNothing",
		"post.go", "ack = jobrow.FailedAck(err)", "ack.Failure = jobrow.FailedAck(err).Failure",
	},
	{
		"delivery-escapes-html", "escapes make a delivery too large to arrive", "TestPost_DeliversFullHeader",
		"jobrow/envelope.go", "EscapeForHTML(false)", "EscapeForHTML(true)",
	},
}

var hostRules = []jobRule{
	{
		"job-before-table-check", "a member with a wrong table runs the jobs in that table", "TestQueue_RunsNothingBeforeTablesHavePassed",
		"queue.go", "k.q.host.AwaitTables(ctx); err != nil", "ctx.Err(); err != nil",
	},
	{
		"youngest-table-counts", "a new member with a wrong table passes its check", "TestCheckTables_OldestMemberDecides",
		"tables.go", "cmp.Compare(a.Incarnation, b.Incarnation)", "cmp.Compare(b.Incarnation, a.Incarnation)",
	},
}

var agentJobRules = []jobRule{
	{
		"agent-admits-any-delivery", "an agent takes a client's message", "TestMessages_ClientsCannotSend",
		"jobs_post.go", "!f.post.Admit(w, req, f.trust.Admit)", "false",
	},
	{
		"sender-kind-unchecked", "a member poses as a kind that its certificate lacks", "TestMessages_NeedCertificateForBothKindsAndPortForPeers",
		"../../../internal/keywork/post.go", "allowsKind(w, req, SenderOf(req).Kind)", "true",
	},
	{
		"stop-aborts-jobs", "a graceful stop does not wait for running jobs", "TestJobs_StopServesKeysWhileJobsFinish",
		"stop_drain.go", "finishJobs(by time.Duration) {\n", "finishJobs(by time.Duration) {\n\tif true {\n\t\treturn\n\t}\n",
	},
	{
		"closed-link-is-outage", "a job that kills its worker runs every 4 s", "TestJobs_ClosedLinkBacksOff",
		"link/jobs.go", "case errors.Is(err, ErrClosed):", "case false:",
	},
}

var repairRules = []jobRule{
	{
		"drop-after-result", "a drop succeeds although the job has stored its result", "TestDrop_TellsWhetherTheResultCameFirst",
		"repair.go", "return r.isDropped, nil", "return true, nil",
	},
	{
		"drop-keeps-receipt", "the receiver of a dropped message keeps its record", "TestDrop_EndsRecordOfArrivedMessage",
		"repair.go", "if !m.Sent {", "if false {",
	},
	{
		"retry-starts-early", "a retry runs a job before its time", "TestRetry_StartsOnlyFailedJobs",
		"repair.go", "!e.HasFailed() && e.Suspects == 0", "false",
	},
	{
		"retry-is-a-crash", "a job that a retry has aborted becomes a suspect", "TestRetry_RestartsHungJob",
		"repair.go", "seq.history.hasOutcome = true", "seq.history.hasOutcome = false",
	},
}
