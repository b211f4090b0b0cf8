package state

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// argumentTraps check that no arguments can harm a row or the link, and the limit on nesting.
var argumentTraps = []trap{
	{"arguments-stay-exact", all, withJobs(argumentsStayExact)},
	{"arguments-unreadable", all, withJobs(unreadableArguments)},
	{"arguments-of-earlier-release", all, withJobs(deepStoredArguments)},
	{"nesting", all, withJobs(nestingLimit)},
	{"nesting-of-stored-value", all, withJobs(deepStoredValue)},
}

const isTooDeep = "(RangeError|ValueError): .*256 levels"

func nested(levels int) json.RawMessage {
	return json.RawMessage(strings.Repeat("[", levels) + strings.Repeat("]", levels))
}

// putColumn stores a column, as another release has left it.
func (d *timed) putColumn(column string) {
	d.t.Helper()
	d.exec(fmt.Sprintf("INSERT INTO {table} VALUES ('%s', 1, 0, '%s')", d.identity, column))
}

func (d *timed) wantInColumn(text []byte) {
	d.t.Helper()
	if got := d.stored().value.String; !strings.Contains(got, string(text)) {
		d.t.Fatalf("got the column %.300s, want it to contain %.100s", got, text)
	}
}

// A library that only stores, amends and reports an entry must not alter what another language has written.
func argumentsStayExact(d *timed) {
	args := json.RawMessage(`{"id":1234567890123456789,"price":1.10,"args":["]}",{"args":0.10000000000000000001}]}`)
	d.putColumn(columnWith("", jobrow.Entry{Token: "1-a", Name: "do", To: "wallet/1", At: soon * 1000, Stamp: 1, Args: args}))
	d.add("a").wantItems("a")
	d.amend(jobrow.Amendment{Token: "1-a", Tries: 1, Error: `"args":[`}).wantSuccess()
	d.wantInColumn(args)
	d.awaitReports()
	for _, report := range d.reports() {
		if got := report.Put[0].Args; string(got) != string(args) {
			d.t.Errorf("got a report with the arguments %s, want %s", got, args)
		}
	}
}

// Only the message fails, and a handler that does not read its arguments still drops it.
func unreadableArguments(d *timed) {
	overflow := jobrow.Entry{Token: "1-a", Name: "do", Stamp: 1, Args: json.RawMessage(`[["add",1e999]]`)}
	d.deliver(overflow).wantStopAt(0, "1e999", true)
	for i, args := range []json.RawMessage{overflow.Args, nested(9000), json.RawMessage(strings.Repeat("7", 5000))} {
		d.deliver(jobrow.Entry{Token: fmt.Sprint("2-", i), Name: "sign", Stamp: 1, Args: args}).wantApplied(1)
	}
}

func deepStoredArguments(d *timed) {
	args := nested(9000)
	d.putColumn(columnWith("", jobrow.Entry{Token: "1-a", Name: "do", To: "wallet/1", At: soon * 1000, Stamp: 1, Args: args}))
	d.add("a").wantItems("a")
	d.amend(jobrow.Amendment{Token: "1-a", Tries: 1}).wantSuccess()
	d.wantInColumn(args)
}

func nestingLimit(d *timed) {
	const aroundItem = 2 // the value, and its list of items
	d.wantRefused(isTooDeep, step{"scheduleNested", depthMax + 1}, step{"sendNested", depthMax + 1}, step{"sendNested", 20_000},
		step{"addNested", depthMax + 1 - aroundItem}, step{"addNested", 20_000})
	d.change(step{"scheduleNested", depthMax}, step{"sendNested", depthMax}, step{"addNested", depthMax - aroundItem}).wantSuccess()
}

// A value past the limit loads, and gets its missing fields, so that a change can repair it.
func deepStoredValue(d *timed) {
	d.putColumn(fmt.Sprintf(`{"old":%s}`, nested(depthMax+1)))
	d.get().wantSuccess()
	d.add("lost").wantError(isTooDeep)
	d.change(step{"removeField", "old"}, appendItem("a")).wantItems("a")
}
