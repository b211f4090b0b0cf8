package state

import (
	"slices"
	"strings"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// jobOptionTraps check jobs across releases, with the other options and calls, and in unit tests.
var jobOptionTraps = []trap{
	{"jobs-hello", all, withJobs(helloWithJobs)},
	{"jobs-kept-row", all, keepsHeader("")},
	{"jobs-kept-row-deadline", all, keepsHeader("deadline")},
	{"jobs-kept-row-in-group", grouping, keepsHeaderInGroup},
	{"jobs-empty", all, keepsUnknownEntries("jobs-empty")},
	{"jobs-only-messages", all, keepsUnknownEntries("jobs-only-messages")},
	{"jobs-no-function", all, refusesToOpen("jobs-no-function", isMisuse+".*(function|callable)")},
	{"jobs-json-column", onPostgres, jobsInJSONColumn},
	{"step-names", all, withLink("step-adds-link", helloWithStepNames)},
	{"jobs-step", all, withLink("jobs-and-step", stepSchedules)},
	{"jobs-step-failed-alarm", all, withLink("jobs-and-step", stepWithoutAlarm)},
	{"jobs-list", all, withJobs(listsJobs)},
	{"jobs-sweep", all, withJobs(sweepsJobs)},
	{"jobs-failures", all, withJobs(recordsFailures)},
	{"jobs-visit", all, withJobs(visitsJobs)},
	{"jobs-in-memory", pg | psycopg2 | asyncpg, jobsInMemory},
}

func helloWithJobs(d *timed) {
	got := d.link().hello
	if !got.HasJobs || got.HasDeadline || !slices.Equal(slices.Sorted(slices.Values(got.Jobs)), []string{"do", "work"}) {
		d.t.Fatalf("got the hello %+v, want the jobs do and work", got)
	}
}

func helloWithStepNames(d *timed) {
	if got := d.link().StepNames; len(got) != 1 || (got[0] != "addLink" && got[0] != "add_link") {
		d.t.Fatalf("got the names %q, want that of the step's function", got)
	}
}

// A release without the options serves the row, and keeps its header. It must not end the alarm of a job.
func keepsHeader(variant string) func(*session) {
	return withLink(variant, func(d *timed) {
		entries := []jobrow.Entry{storedJob("0-a", "work", soon), {Token: "0-b", Name: "do", At: later * 1000, To: "wallet/1", Stamp: 5}}
		d.insertKey("1", columnWith(`{"items":["a"]}`, entries...))
		d.get().wantSuccess()
		d.add("b").wantSuccess()
		if _, value := d.splitRow(); !strings.Contains(value, `["a","b"]`) {
			d.t.Fatalf("got the value %s, want the items a and b", value)
		}
		if d.link().HasDeadline {
			d.fire().wantNext(soon)
		} else {
			d.fire().wantError(".")
		}
		d.wantEqual("the entries", d.header().Entries, entries)
		d.do("delete").wantSuccess()
		d.wantEqual("the entries after delete", d.header().Entries, entries[1:])
		if d.link().HasJobs {
			d.t.Fatal("the hello has hasJobs")
		}
	})
}

// A shared statement that took a header for JSON would fail for all its rows.
func keepsHeaderInGroup(s *session) {
	s = s.anotherWith("", groupCommit).primed()
	key := strings.TrimPrefix(s.identity, "cart/")
	s.insertColumn(columnWith(`{"items":[]}`, storedJob("0-a", "work", soon)))
	s.addToAll("a", "2", "3", key).wantErrors()
	s.audit()
	s.addToAll("b", "2", "3", key).wantErrors()
	s.wantCommits(0, 2)
}

// The release for a rollback serves the keys, and their jobs and messages wait with their alarms.
func keepsUnknownEntries(variant string) func(*session) {
	return withLink(variant, func(d *timed) {
		entries := []jobrow.Entry{
			{Token: "0-a", Name: "work", ID: "a", At: past * 1000, Args: toJSON([]any{1 << 40, "é", nil}), Tries: 2, Error: "failed"},
			{Token: "0-b", Name: "do", At: soon * 1000, To: "wallet/1", Stamp: 5, Sent: true},
		}
		d.insertKey("1", columnWith("", entries...))
		d.add("a").wantItems("a")
		d.fire().wantNext(past)
		d.run("0-a").wantError(".")
		d.wantEqual("the entries", d.header().Entries, entries)
		d.wantKnown()
		if got := d.link().hello; !got.HasJobs || len(got.Jobs) != 0 {
			d.t.Fatalf("got the hello %+v, want hasJobs without names", got)
		}
	})
}

// The first job would otherwise fail, long after the release.
func jobsInJSONColumn(s *session) {
	s.exec("ALTER TABLE {table} ALTER value TYPE jsonb USING value::jsonb")
	s.newTimed().open("jobs", nil).wantError("TypeError: .*change its type to TEXT")
}

// A step reaches idle keys, and runs once. The header precedes the number of steps.
func stepSchedules(d *timed) {
	d.insertKey("1", columnWith(`{"items":["a"]}`, storedJob("0-a", "work", soon)))
	d.get().wantItems("a", "step")
	h, rest := d.splitRow()
	if len(h.Entries) != 2 || h.Entries[1].ID != "of-step" || !strings.HasPrefix(rest, "v1:") {
		d.t.Fatalf("got the entries %+v and the value %q, want the step's job and v1", h.Entries, rest)
	}
	d.wantEqual("the alarm", d.agent.alarm(), h.Entries[1].At)
	d.awaitReports()
	d.wantKnown()
	d.under(2).get().wantItems("a", "step")
	d.wantEqual("the entries", d.header().Entries, h.Entries)
}

func stepWithoutAlarm(d *timed) {
	d.insertKey("1", `{"items":["a"]}`)
	d.agent.replyTo("alarm", noLeader)
	d.get().wantNotStored(cannotSetAlarm)
	d.wantStored("a")
	d.agent.replyTo("alarm", nil)
	d.get().wantItems("a", "step")
}

// A key with only jobs is listed. A message that has arrived is not, and neither is a deleted receiver.
func listsJobs(d *timed) {
	d.insertKey("failing", columnWith(`{"items":["a"]}`,
		jobrow.Entry{Token: "0-a", Name: "work", ID: "a", At: soon * 1000, Tries: 11, Error: "declined"},
		jobrow.Entry{Token: "0-b", Name: "do", At: past * 1000, To: "wallet/1", Stamp: 5, Sent: true},
		jobrow.Entry{Token: "0-c", Name: "do", At: past * 1000, To: "wallet/2", Stamp: 5}))
	d.insertKey("gone", "j{\"jobs\":[],\"receipts\":[],\"floor\":5}\n")
	d.insertKey("only-job", columnWith("", storedJob("0-a", "work", later)))
	d.insertKey("plain", `{"items":["b"]}`)
	d.do("listJobs").wantValue([][]any{
		append(entry("failing", "a"), [][]any{{"work", "a", nil, soon, 11, "declined"}, {"do", nil, "wallet/2", past, 0, nil}}),
		append(entry("only-job"), [][]any{{"work", nil, nil, later, 0, nil}}),
		append(entry("plain", "b"), []any{}),
	})
	d.wantCount("claimed rows", 0, "SELECT count(*) FROM {table} WHERE epoch > 0")
	d.wantSets(0)
}

func sweepsJobs(d *timed) {
	d.insertKey("job", columnWith("", storedJob("0-a", "work", soon)))
	d.insertKey("message", columnWith(`{"items":[]}`, jobrow.Entry{Token: "0-a", Name: "do", At: past * 1000, To: "wallet/1", Stamp: 5}))
	d.insertKey("plain", `{"items":[]}`)
	d.insertKey("receiver", "j{\"jobs\":[],\"receipts\":[\"0-a\"],\"floor\":5}\n{\"items\":[]}")
	d.do("sweep").wantValue(2)
	if got := d.agent.callsOf("sweep"); len(got) != 1 || !slices.Equal(got[0].Keys, []string{"job", "message"}) {
		d.t.Fatalf("got the calls %+v, want one with the keys job and message", got)
	}
}

// The runner finds a job that kills its process, and an entry that is stuck, by these fields of the row and the report.
func recordsFailures(d *timed) {
	d.change(scheduleID("a"), sendScript("wallet", "1")).wantSuccess()
	entries := d.header().Entries
	t, want := tokensOf(entries), new(jobrow.Header).With(entries[0]).With(entries[1])
	for _, amendments := range [][]jobrow.Amendment{
		{{Token: t[0], Suspects: new(7), FailedAt: past * 1000}, {Token: t[1], FailedAt: past * 1000}},
		{{Token: t[0], Tries: 1}},
		{{Token: t[0], Suspects: new(0)}, {Token: t[1], Sent: true}},
	} {
		d.amend(amendments...).wantSuccess()
		want = want.Amended(amendments)
		d.wantEqual("the entries", d.header().Entries, want.Entries())
		d.wantKnown()
	}
}

// Only the reply to an alarm may assume that the alarm is set.
func visitsJobs(d *timed) {
	d.insertKey("1", columnWith("", storedJob("0-a", "work", later), storedJob("0-b", "work", soon)))
	if got := d.request(frame{Op: "visit"}).reply(); got.JobsAt != soon*1000 || got.At != 0 {
		d.t.Fatalf("got the reply %+v, want only jobsAt, at %d", got, soon*1000)
	}
	d.wantAlarm(soon)
	d.wantKnown()
}

// A unit test needs no agent, and its clock may be years off. One call also runs what its jobs and
// messages add.
func jobsInMemory(s *session) {
	const start = 1_000_000_000
	own := s.inOwnProcess()
	own.start("setClock", start).wantSuccess()
	shop, wallet := own.newTimed(), own.newTimed()
	shop.open("jobs-in-memory", nil).wantSuccess()
	wallet.open("jobs-in-memory", nil).wantSuccess()
	scheduleScript := func(at int, script ...step) step {
		return step{"schedule", "do", options{"id": "a", "at": at, "args": script}}
	}

	debit := sendScript(wallet.kind, "1", appendItem("debit"), sendScript(shop.kind, "1", appendItem("paid")))
	shop.change(scheduleScript(start+60, appendItem("order"), debit, step{"send", wallet.kind, "1", "sign", nil})).wantSuccess()
	shop.start("setClock", start+59).wantSuccess()
	shop.do("runJobs").wantSuccess()
	shop.get().wantItems()
	shop.start("setClock", start+60).wantSuccess()
	for range 2 {
		shop.do("runJobs").wantSuccess()
		shop.get().wantItems("order", "paid")
		wallet.get().wantItems("debit", shop.kind, "1")
	}

	shop.change(scheduleScript(start, throwError)).wantSuccess()
	shop.do("runJobs").wantError(soldOut)
	shop.change(cancelJob("a"), sendScript(wallet.kind, "1", throwError)).wantSuccess()
	shop.do("runJobs").wantError(soldOut)
}
