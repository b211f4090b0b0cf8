package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// jobTraps check the options jobs and messages: a stored job runs until one result is committed
// together with its removal, unless it is canceled first. A stored message changes its receiver exactly
// once, in its sender's order.
var jobTraps = slices.Concat(attemptTraps, jobAlarmTraps, reportTraps, keyTraps, jobOptionTraps, jobPolicyTraps, messageTraps, watchTraps)

// attemptTraps check what a job gets, and which of its results count.
var attemptTraps = []trap{
	{"job-runs", all, withJobs(jobRuns)},
	{"job-defaults", all, withJobs(jobDefaults)},
	{"job-without-result", all, withJobs(jobWithoutResult)},
	{"job-concurrent", all, withJobs(concurrentJobs)},
	{"job-result-schedules", all, withJobs(resultSchedules)},
	{"job-update", all, withJobs(jobUpdates)},
	{"job-replaced", all, withJobs(removedWhileRunning(1, schedule(options{"id": "a", "at": past})))},
	{"job-canceled", all, withJobs(removedWhileRunning(0, cancelJob("a")))},
	{"job-deleted", all, withJobs(removedWhileRunning(0, deleteKey))},
	{"job-result-lands", all, withJobs(failedResult(true))},
	{"job-result-late", all, withJobs(failedResult(false))},
	{"job-late-cancel", all, withJobs(lateCancel)},
	{"job-handler-error", all, withJobs(handlerFails(throwError, soldOut))},
	{"job-handler-state-error", all, withJobs(handlerFails(throwStateError, ".*another key has moved"))},
	{"job-result-throws", all, withJobs(resultThrows(throwError, soldOut))},
	{"job-result-state-error", all, withJobs(resultThrows(throwStateError, ".*another key has moved"))},
	{"job-result-too-large", all, withJobs(resultTooLarge)},
	{"job-abort", all, withJobs(ignoredAbort)},
	{"job-moved-key", all, withJobs(jobOfMovedKey)},
	{"job-amend", all, withJobs(amendsJob)},
	{"job-late-drop", all, withJobs(lateDrop)},
	{"job-late-amendment", all, withJobs(lateAmendment)},
}

var tokenOfEpoch7 = regexp.MustCompile(`^7-[A-Za-z0-9]{16,}$`)

func jobRuns(d *timed) {
	d.identity = d.kind + "/a%2F%C3%AB"
	d = d.under(7)
	args := map[string]any{"text": "é\n"}
	d.change(appendItem("a"), schedule(options{"id": "x", "at": past, "args": args})).wantItems("a")
	d.identity = d.kind + "/a/ë" // as in the row
	token := d.onlyEntry().Token
	if !tokenOfEpoch7.MatchString(token) {
		d.t.Fatalf("got the token %q, want one like %s", token, tokenOfEpoch7)
	}
	d.wantEqual("the job", d.onlyEntry(), jobrow.Entry{Token: token, Name: "work", ID: "x", At: past * 1000, Args: toJSON(args)})
	d.wantWrites(1)

	a := d.awaitAttempt(d.request(frame{Op: "run", Token: token, Attempt: 3}))
	wantJSON(d.t, "the job", a.job, map[string]any{"key": "a/ë", "value": cartOf([]any{"a"}), "args": args, "token": token, "attempt": 3})
	a.do("modifyValueOfAttempt").wantSuccess()
	a.end(appendItem("b")).wantSuccess()
	d.wantStored("a", "b") // the row is plain again
	d.wantWrites(2)
	d.runWithoutHandler(token)
}

func (s *session) onlyEntry() jobrow.Entry {
	s.t.Helper()
	entries := s.header().Entries
	if len(entries) != 1 {
		s.t.Fatalf("got the entries %+v, want one", entries)
	}
	return entries[0]
}

// A job is due now, and replaces only one with its ID.
func jobDefaults(d *timed) {
	before := time.Now().UnixMilli()
	d.change(step{"scheduleBare", "work"}, step{"scheduleBare", "work"}, scheduleID("a"), scheduleID("b")).wantSuccess()
	after := time.Now().UnixMilli() + 1 // a library rounds up
	first := d.header().Entries
	if len(first) != 4 || first[0].Token == first[1].Token || first[0].At < before || first[0].At > after {
		d.t.Fatalf("got the entries %+v, want four with times from %d to %d", first, before, after)
	}
	replacement := d.schedule(options{"id": "a"})
	d.change(cancelJob("b"), cancelJob("unknown")).wantSuccess()
	d.wantRow([]string{first[0].Token, first[1].Token, replacement})
}

func jobWithoutResult(d *timed) {
	d.add("a").wantItems("a")
	d.begin(d.schedule(options{})).end().wantSuccess()
	d.wantStored("a")
}

// A running job delays neither its key's calls nor its other jobs, and its result sees their changes.
func concurrentJobs(d *timed) {
	slow, quick := d.begin(d.schedule(options{})), d.begin(d.schedule(options{}))
	d.add("a").wantItems("a")
	quick.end(appendItem("quick")).wantSuccess()
	slow.end(appendItem("slow")).wantSuccess()
	d.wantStored("a", "quick", "slow")
}

// A job that repeats schedules its own ID.
func resultSchedules(d *timed) {
	first := d.schedule(options{"id": "a"})
	d.begin(first).end(appendItem("a"), schedule(options{"id": "a", "at": soon})).wantSuccess()
	next := d.onlyEntry()
	if next.Token == first || next.At != soon*1000 {
		d.t.Fatalf("got the entry %+v, want a new token and the time %d", next, soon*1000)
	}
	d.wantKnown(first)
}

// A task that an attempt has left behind must not write, although its job is still stored.
func jobUpdates(d *timed) {
	token := d.schedule(options{})
	a := d.begin(token)
	a.update(appendItem("a")).wantItems("a")
	d.wantRow([]string{token}, "a")
	a.throw(throwError).wantFailure(soldOut, true)
	a.update(appendItem("lost")).wantError(".")
	d.wantRow([]string{token}, "a")
}

// The abort comes too late, and a replacement may equal the job. Only the token tells them apart.
func removedWhileRunning(entriesLeft int, removal step) func(*timed) {
	return func(d *timed) {
		token := d.schedule(options{"id": "a", "at": past})
		a := d.begin(token)
		d.change(removal).wantSuccess()
		left := tokensOf(d.header().Entries)
		if len(left) != entriesLeft || slices.Contains(left, token) {
			d.t.Fatalf("got the entries %q, want %d without %s", left, entriesLeft, token)
		}
		a.update(appendItem("lost")).wantError(".")
		a.end(appendItem("lost")).reply()
		d.runWithoutHandler(token)
		d.wantRow(left)
	}
}

// The next attempt only commits the result, unless the failed write has already done that.
func failedResult(landsFirst bool) func(*timed) {
	return func(d *timed) {
		token := d.schedule(options{})
		write := d.holdWrite("result")
		run := d.begin(token).end(appendItem("result"))
		write.await()
		d.cut()
		run.wantFailure(".*the database has failed", false)
		if landsFirst {
			write.deliverLate()
		}
		d.runWithoutHandler(token)
		d.add("b").wantItems("result", "b")
		if !landsFirst {
			write.deliverLate()
		}
		d.wantStored("result", "b")
	}
}

// A cancel has failed, and lands after the State has loaded the job again.
func lateCancel(d *timed) {
	token := d.schedule(options{"id": "a"})
	a := d.begin(token)
	write := d.holdWrite("canceled")
	failed := d.change(cancelJob("a"), appendItem("canceled"))
	write.await()
	d.cut()
	failed.wantError(databaseFailed)
	d.get().wantItems()
	write.deliverLate()
	d.wantStored("canceled")

	a.end(appendItem("lost")).reply()
	d.runWithoutHandler(token)
	d.wantStored("canceled")
}

// Even a StateError gets the long backoff, because each attempt may repeat a costly call.
func handlerFails(how step, pattern string) func(*timed) {
	return func(d *timed) {
		token := d.schedule(options{})
		d.begin(token).throw(how).wantFailure(pattern, true)
		d.wantRow([]string{token})
		d.begin(token).end(appendItem("a")).wantSuccess()
		d.wantStored("a")
	}
}

// A change that throws has refused its result, so the next attempt calls the handler for a new one.
func resultThrows(how step, pattern string) func(*timed) {
	return func(d *timed) {
		token := d.schedule(options{})
		d.begin(token).end(appendItem("lost"), scheduleID("lost"), how).wantFailure(pattern, true)
		d.wantRow([]string{token})
		d.begin(token).end(appendItem("a")).wantSuccess()
		d.wantStored("a")
	}
}

// The result fits once a request has made room.
func resultTooLarge(d *timed) {
	half := strings.Repeat("x", 600_000)
	d.change(appendItem(half)).wantSuccess()
	token := d.schedule(options{})
	d.begin(token).end(appendItem(half)).wantFailure(".*1 MiB", true)
	d.change(step{"clear"}).wantSuccess()
	d.runWithoutHandler(token)
	d.wantStored(half)
}

// An attempt that ignores its abort neither writes, nor disturbs the next one.
func ignoredAbort(d *timed) {
	token := d.schedule(options{})
	first := d.begin(token)
	first.do("isAborted").wantValue(false)
	first.abort()
	second := d.begin(token)
	first.update(appendItem("lost")).wantError(".")
	first.end(appendItem("lost")).reply()
	second.do("isAborted").wantValue(false)
	second.end(appendItem("a")).wantSuccess()
	d.wantStored("a")
}

// The earlier owner was frozen, and has got no abort.
func jobOfMovedKey(d *timed) {
	token := d.schedule(options{})
	stale := d.begin(token)
	current := d.under(2).begin(token)
	stale.end(appendItem("lost")).wantFailure(".*newer owner", false)
	current.end(appendItem("a")).wantSuccess()
	d.wantStored("a")
}

// The library has the rules of [jobrow.Header.Amended].
func amendsJob(d *timed) {
	d.change(appendItem("a"), schedule(options{"id": "a", "args": 1}), scheduleID("b"), sendScript("wallet", "1"), sendScript("wallet", "2")).wantSuccess()
	entries := d.header().Entries
	if len(entries) != 4 {
		d.t.Fatalf("got the entries %+v, want four", entries)
	}
	t, stamp := tokensOf(entries), entries[2].Stamp
	want := new(jobrow.Header)
	for _, e := range entries {
		want = want.With(e)
	}
	for i, amendments := range [][]jobrow.Amendment{
		{{Token: t[0], Tries: 1, At: soon * 1000, Error: "failed"}, {Token: t[2], Tries: 2, Error: "refused", Stamp: stamp + 5}},
		{{Token: t[0], Tries: 2}, {Token: t[2], Stamp: stamp + 1}, {Token: "gone", Tries: 1}},
		{{Token: t[2], Sent: true, At: later * 1000}, {Token: t[3], Remove: true}},
	} {
		d.amend(amendments...).wantSuccess()
		want = want.Amended(amendments)
		d.wantEqual(fmt.Sprint("the entries after amendment ", i), d.header().Entries, want.Entries())
		d.wantKnown()
		d.wantWrites(int64(2 + i))
	}
	d.wantRow(t[:3], "a")
}

// The agent takes a reported removal as proof that an operator's drop has prevented the job's result.
func lateDrop(d *timed) {
	d.change(appendItem("a"), scheduleID("b")).wantSuccess()
	d.amend(jobrow.Amendment{Token: "finished", Remove: true}).wantSuccess()
	d.amend(jobrow.Amendment{Token: "finished", Tries: 1}).wantSuccess()
	d.awaitReports()
	for _, report := range d.reports() {
		if len(report.Removed) > 0 {
			d.t.Fatalf("got a report that removes %q, which the row did not contain", report.Removed)
		}
	}
}

func lateAmendment(d *timed) {
	token := d.schedule(options{})
	d.do("delete").wantSuccess()
	d.amend(jobrow.Amendment{Token: token, Tries: 1, At: soon * 1000, Error: "failed"}).wantSuccess()
	if got := d.stored().value; got.Valid {
		d.t.Fatalf("got the column %q, want NULL", got.String)
	}
}
