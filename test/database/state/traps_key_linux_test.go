package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// keyTraps check the second argument of a change, and its limits.
var keyTraps = append([]trap{
	{"key-refused-change", all, withJobs(throwingChange)},
	{"key-invalid-schedule", all, withJobs(invalidSchedule)},
	{"key-invalid-send", all, withJobs(invalidSend)},
	{"key-caught-schedule", all, withJobs(caughtSchedule)},
	{"key-date", all, withJobs(scheduleAtDate)},
	{"key-aliased-args", all, withJobs(aliasedArgs)},
	{"key-used-late", all, withJobs(lateKey)},
	{"key-delete", all, withJobs(keyDeletes)},
	{"key-change-after-delete", all, withJobs(changeAfterDelete)},
	{"key-without-options", all, withLink("", keyWithoutOptions)},
	{"key-args-size", all, withJobs(argsSize)},
	{"key-header-size", all, withJobs(headerSize)},
	{"key-full-header-finishes", all, withJobs(fullHeaderFinishes)},
	{"key-cancel-by-name", all, withJobs(cancelByName)},
	{"key-retry-keeps-token", all, withJobs(retryKeepsToken)},
}, argumentTraps...)

const (
	isMisuse   = "TypeError: "
	isTooLarge = "(RangeError|ValueError|TypeError): "
)

// wantRefused checks that a change with each of some steps gets an error, and stores nothing.
func (d *timed) wantRefused(pattern string, steps ...step) {
	d.t.Helper()
	d.get().wantSuccess()
	before := d.stored()
	for _, s := range steps {
		c := d.change(appendItem("lost"), s)
		c.action = fmt.Sprintf("%.100s", toJSON(s))
		c.wantError(pattern)
	}
	if got := d.stored(); got != before {
		d.t.Fatalf("got the row %.200v, want %.200v", got, before)
	}
}

func throwingChange(d *timed) {
	token := d.schedule(options{"id": "a", "at": soon})
	d.change(cancelJob("a"), scheduleID("b"), sendScript("wallet", "1"), throwError).wantError(soldOut)
	d.change(deleteKey, throwError).wantError(soldOut)
	d.add("a").wantItems("a")
	d.wantRow([]string{token}, "a")
	d.awaitReports()
	d.wantKnown()
	d.wantAlarm(soon)
}

// Both times have the wrong unit.
func invalidSchedule(d *timed) {
	d.schedule(options{"id": "a"})
	d.wantRefused(isMisuse,
		step{"scheduleBare", "unknown"}, step{"scheduleBare", "toString"}, step{"scheduleBare", nil}, step{"scheduleSet", "a"},
		schedule(options{"id": 7}), schedule(options{"delay": 60}), cancelJob(7), cancelJob(nil),
		schedule(options{"at": "tomorrow"}), schedule(options{"at": soon / 1000}), schedule(options{"at": soon * 1000}))
	d.wantRefused(isTooLarge, scheduleID(strings.Repeat("é", jobrow.IDBytesMax/2+1)))
	d.schedule(options{"id": strings.Repeat("x", jobrow.IDBytesMax)})
}

// A message that no key can receive would wait for ever.
func invalidSend(d *timed) {
	d.wantRefused(isMisuse,
		sendScript("", "1"), sendScript("wallet/1", "1"), sendScript("wallet", ""), sendScript("wallet", "a\x00"),
		step{"send", "wallet", 7, "do", nil}, step{"send", "wallet", "1", "", nil}, step{"sendSet"})
	d.wantRefused(isTooLarge,
		sendScript("wallet", strings.Repeat("é", 257)), step{"send", "wallet", "1", strings.Repeat("x", jobrow.NameBytesMax+1), nil})
}

// A schedule that has thrown has replaced nothing.
func caughtSchedule(d *timed) {
	token := d.schedule(options{"id": "a"})
	d.change(step{"catch", step{"scheduleSet", "a"}}, step{"catch", schedule(options{"id": "a", "at": "tomorrow"})}).wantSuccess()
	d.wantRow([]string{token}, "caught", "caught")
}

func scheduleAtDate(d *timed) {
	d.change(step{"scheduleAtDate", soon}).wantSuccess()
	d.wantEqual("the job's time", d.onlyEntry().At, soon*1000)
}

func aliasedArgs(d *timed) {
	d.change(step{"scheduleAndModify"}).wantSuccess()
	d.wantEqual("the job's arguments", d.onlyEntry().Args, []string{"kept"})
}

func lateKey(d *timed) {
	token := d.schedule(options{"id": "a"})
	for _, script := range [][]step{{{"keepKey"}}, {{"keepKey"}, throwError}} {
		d.change(script...).wait()
		for _, s := range []step{scheduleID("b"), cancelJob("a"), sendScript("wallet", "1"), deleteKey} {
			d.start("useKeptKey", s).wantError(isMisuse)
		}
	}
	d.add("a").wantItems("a")
	d.wantRow([]string{token}, "a")
}

func keyDeletes(d *timed) {
	d.change(appendItem("a"), scheduleID("a")).wantSuccess()
	d.change(appendItem("b"), deleteKey).wantItems()
	if got := d.stored().value; got.Valid {
		d.t.Fatalf("got the column %q, want NULL", got.String)
	}
}

func changeAfterDelete(d *timed) {
	d.add("a").wantItems("a")
	d.change(deleteKey, appendItem("lost")).wantError(isMisuse)
	d.wantStored("a")
}

// Such a State could not load the row that it had written.
func keyWithoutOptions(d *timed) {
	d.add("a").wantItems("a")
	d.wantRefused(isMisuse, scheduleID("a"), sendScript("wallet", "1"))
	d.wantStored("a")
}

const quotes = len(`""`)

func argsSize(d *timed) {
	d.wantRefused(isTooLarge, step{"scheduleLarge", jobrow.ArgsBytesMax - quotes + 1}, step{"sendLarge", jobrow.ArgsBytesMax - quotes + 1})
	d.change(step{"scheduleLarge", jobrow.ArgsBytesMax - quotes}, step{"sendLarge", jobrow.ArgsBytesMax - quotes}).wantSuccess()
}

// The header has its own limit. Beyond it, a key still takes each change that adds no entry.
func headerSize(d *timed) {
	large := step{"scheduleLarge", jobrow.ArgsBytesMax - quotes}
	fitting := slices.Repeat([]step{large}, jobrow.EntriesBytesMax/jobrow.ArgsBytesMax-1)
	d.change(append(fitting, appendItem(strings.Repeat("x", 2*jobrow.ArgsBytesMax)))...).wantSuccess()
	d.wantRefused(isTooLarge, large)

	token := d.header().Entries[0].Token
	d.amend(jobrow.Amendment{Token: token, Tries: 1, Error: strings.Repeat("x", 2*jobrow.ArgsBytesMax)}).wantSuccess()
	d.wantRefused(isTooLarge, sendScript("wallet", "1"))
	d.add("a").wantSuccess()
}

// A full key still takes the work that can empty it, up to a higher bound.
func fullHeaderFinishes(d *timed) {
	const perMiB = jobrow.EntriesBytesMax / jobrow.ArgsBytesMax
	large := step{"sendLarge", jobrow.ArgsBytesMax - quotes}
	token := d.schedule(options{"id": "a"})
	d.schedule(options{"id": "b"})
	d.change(slices.Repeat([]step{large}, perMiB-1)...).wantSuccess()

	d.deliver(message("1-a", 1, large)).wantApplied(1)
	a := d.begin(token)
	a.update(large).wantSuccess()
	a.end(large).wantSuccess()
	d.change(scheduleID("b")).wantSuccess() // a replacement needs no room
	d.wantRefused(isTooLarge, scheduleID("c"))
	d.deliver(message("1-b", 1, slices.Repeat([]step{large}, 2*perMiB)...)).wantStopAt(0, "3 MiB", true)
}

// Removing the jobs with that name would hurt a program that has meant the ID of a finished job.
func cancelByName(d *timed) {
	d.change(step{"scheduleBare", "work"}, sendScript("wallet", "1")).wantSuccess()
	kept := tokensOf(d.header().Entries)

	d.change(scheduleID("work"), cancelJob("work")).wantSuccess()
	d.change(cancelJob("do")).wantSuccess() // the name of the message
	d.wantRefused(isMisuse+".*name of a job", cancelJob("work"))
	d.wantRow(kept)
}

// The failed attempt may have had its side effect, so the retry needs the same idempotency key.
func retryKeepsToken(d *timed) {
	failOnce := func(args int) (idempotencyKey string) {
		token := d.schedule(options{"id": "a", "args": args})
		a := d.begin(token)
		a.throw(throwError).wantFailure(soldOut, true)
		d.amend(jobrow.Amendment{Token: token, Tries: 1, Error: "sold out"}).wantSuccess()
		var job struct{ Token string }
		if err := json.Unmarshal(a.job, &job); err != nil {
			d.t.Fatal(err)
		}
		return job.Token
	}
	first := failOnce(700)
	d.wantEqual("the token of a retry", failOnce(700), first)
	d.schedule(options{"id": "a", "args": 700}) // as if an operator had clicked twice
	d.wantEqual("the token of a further retry", failOnce(700), first)
	other := failOnce(800)
	d.change(cancelJob("a")).wantSuccess()
	if afterCancel := failOnce(800); other == first || afterCancel == other {
		d.t.Errorf("got the tokens %s, %s for other arguments and %s after cancel, want three", first, other, afterCancel)
	}

	// The record of a start is no failure. After a crash, the runner also stores an error, but counts no attempt.
	keepsTokenAfter := func(amendment jobrow.Amendment) bool {
		amendment.Token = d.schedule(options{"id": "b"})
		d.amend(amendment).wantSuccess()
		defer func() { d.change(cancelJob("b")).wantSuccess() }()
		return jobrow.IdempotencyKey(d.schedule(options{"id": "b"})) == amendment.Token
	}
	d.wantEqual("the replacement of a running job keeps its token", keepsTokenAfter(jobrow.Amendment{Suspects: new(7)}), false)
	d.wantEqual("a retry keeps its token after a crash", keepsTokenAfter(jobrow.Amendment{Suspects: new(7), Error: "crashed"}), true)
}
