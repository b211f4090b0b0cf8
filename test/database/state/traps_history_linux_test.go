package state

import (
	"fmt"
	"strconv"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// historyTraps check a database that loses its last commits, and breaks no connection.
var historyTraps = []trap{
	{"commits-are-reported", all, withJobs(reportsCommits)},
	{"cause-of-credit", all, withJobs(causeOfCredit)},
	{"cause-of-sent", all, withJobs(causeOfSent)},
	{"cause-of-forgetting", all, withJobs(causeOfForgetting)},
	{"causes-in-groups", batching, withJobs(causesInGroups)},
	{"repeat-needs-write", all, withJobs(repeatNeedsWrite)},
	{"lost-write-is-noticed", all, withJobs(noticesLostWrite)},
	{"lost-write-ends-epoch", all, withJobs(lostWriteEndsEpoch)},
	{"purge-is-no-loss", all, withJobs(purgeIsNoLoss)},
	{"replaced-table", all, withJobs(replacedTable)},
	{"probe", all, withJobs(probesAfterFailure)},
}

func (d *timed) tableID() string {
	return strconv.FormatInt(d.of("berth-table-id").stored().version, 10)
}

// storeOther gives another identity's row an epoch, a version and a column, and returns that state.
func (d *timed) storeOther(identity string, epoch, version int, column string) jobrow.Commit {
	d.exec(fmt.Sprintf("DELETE FROM {table} WHERE identity = '%s'", identity))
	d.exec(fmt.Sprintf("INSERT INTO {table} (identity, epoch, version, value) VALUES ('%s', %d, %d, '%s')", identity, epoch, version, column))
	return jobrow.Commit{Table: d.tableID(), Row: identity, Epoch: placement.Epoch(epoch), Version: int64(version)}
}

// wantMissingCause accepts both forms of a failed delivery: an ack, and an error of the call.
func (r agentCall) wantMissingCause(row string) {
	r.t.Helper()
	reply := r.reply()
	if reply.Ack != nil && reply.Ack.Applied == 0 {
		reply.MissingRow = reply.Ack.MissingRow
	}
	if reply.MissingRow != row {
		r.t.Fatalf("got the reply %s, want that the table lacks a step in %s", toJSON(reply), row)
	}
}

func pendingTo(receiver string, tokens ...string) (entries []jobrow.Entry) {
	for _, token := range tokens {
		entries = append(entries, jobrow.Entry{Token: token, Name: "do", At: 1, To: receiver, Stamp: 1})
	}
	return entries
}

func reportsCommits(d *timed) {
	d.change(sendScript("wallet", "1")).wantSuccess()
	ack := d.deliver(adding("a", 7)).ack()
	want := jobrow.Commit{Table: d.tableID(), Row: d.identity, Epoch: ack.Commit.Epoch, Version: d.stored().version}
	d.wantEqual("the ack's commit", ack.Commit, want)
	d.wantEqual("its epoch", fmt.Sprint(uint64(ack.Commit.Epoch)), d.epoch)
	want.Version--
	d.wantEqual("the report's commit", d.reports()[0].Commit, want)
}

func causeOfCredit(d *timed) {
	commit := d.storeOther("shop/1", 5, 9, "{}")
	deliver := func(token string) agentCall {
		return d.post(jobrow.Delivery{Commit: commit, Messages: []jobrow.Entry{adding(token, 7)}})
	}
	deliver("present").wantApplied(1)
	d.storeOther("shop/1", 5, 8, "{}")
	deliver("lost").wantMissingCause("shop/1")
	d.storeOther("shop/1", 6, 10, "{}")
	deliver("lost-and-claimed").wantMissingCause("shop/1")
	d.storeOther("shop/1", 6, 10, columnWith("", pendingTo(d.identity, "earlier", "overtaking")...))
	deliver("overtaking").wantMissingCause("shop/1")
	d.storeOther("shop/1", 6, 10, columnWith("", pendingTo(d.identity, "moved", "later")...))
	deliver("moved").wantApplied(1)
	d.exec("DELETE FROM {table} WHERE identity = 'shop/1'")
	deliver("without-row").wantMissingCause("shop/1")
	commit.Table = "1"
	deliver("of-other-table").wantApplied(1)
	d.wantRow(nil, "present", "moved", "of-other-table")
}

func causeOfSent(d *timed) {
	d.change(sendScript("wallet", "1")).wantSuccess()
	message := d.onlyEntry()
	cause := jobrow.NewCause(d.storeOther("wallet/1", 5, 9, "{}"), jobrow.Applied, []jobrow.Entry{message})
	sent := jobrow.Amendment{Token: message.Token, Sent: true, Cause: cause}
	d.storeOther("wallet/1", 6, 9, "{}")
	d.amend(sent).wantMissingCause("wallet/1")
	d.wantEqual("the message", d.onlyEntry(), message)
	d.storeOther("wallet/1", 6, 9, `j{"jobs":[],"receipts":["`+message.Token+`"],"floor":0}`+"\n")
	d.amend(sent).wantSuccess()
	d.wantEqual("sent", d.onlyEntry().Sent, true)

	d.exec("DELETE FROM {table} WHERE identity = 'wallet/1'")
	d.add("a").wantItems("a") // the cause belongs to one write
}

func causeOfForgetting(d *timed) {
	d.deliver(adding("a", 7), adding("b", 7)).wantApplied(2)
	forget := jobrow.Delivery{IsForget: true, Commit: d.storeOther("shop/1", 5, 9, "{}"), Messages: pendingTo("", "a", "b")}
	d.storeOther("shop/1", 5, 8, columnWith("", pendingTo(d.identity, "a")...))
	d.post(forget).wantMissingCause("shop/1")
	d.wantDeliveryRecords(0, "a", "b")
	d.storeOther("shop/1", 6, 8, "{}")
	d.post(forget).wantApplied(2)
	d.wantDeliveryRecords(1)
}

// Concurrent writes of different keys share statements, and each keeps its own cause.
func causesInGroups(d *timed) {
	present := d.storeOther("shop/1", 5, 9, "{}")
	lost := present
	lost.Version++
	var calls []agentCall
	for i := range 40 {
		key := *d
		key.session = d.of(fmt.Sprint(d.kind, "/k", i))
		commit := []jobrow.Commit{present, lost}[i%2]
		calls = append(calls, key.post(jobrow.Delivery{Commit: commit, Messages: []jobrow.Entry{adding("a", 7)}}))
	}
	for i, call := range calls {
		if i%2 == 0 {
			call.wantApplied(1)
		} else {
			call.wantMissingCause("shop/1")
		}
	}
}

func repeatNeedsWrite(d *timed) {
	first := d.deliver(adding("a", 7)).ack()
	second := d.post(jobrow.Delivery{NeedsWrite: true, Messages: []jobrow.Entry{adding("a", 7)}}).ack()
	d.wantEqual("whether the second commit follows the first", second.Commit.Follows(first.Commit), true)
	d.wantRow(nil, "a")
}

// remember returns the function that makes the row go back to its present state.
func (d *timed) remember() (goBack func()) {
	const statement = "UPDATE {table} SET version = %d, value = '%s' WHERE identity = '%s'"
	r := d.stored()
	return func() { d.exec(fmt.Sprintf(statement, r.version, r.value.String, d.identity)) }
}

func (d *timed) wantLoss(hasGoneBack bool, keys ...string) {
	d.t.Helper()
	reply := d.request(frame{Op: "history"}).reply()
	d.wantEqual("the check's result", fmt.Sprint(reply.Error, reply.HasGoneBack, reply.Keys), fmt.Sprint("", hasGoneBack, keys))
}

func (d *timed) awaitRelease() {
	d.t.Helper()
	d.eventually("the State has not released the key", func() bool { return len(d.agent.callsOf("release")) > 0 })
	d.wantEqual("the release", d.agent.callsOf("release")[0].Key+" "+d.agent.callsOf("release")[0].Epoch, d.key()+" "+d.epoch)
}

func noticesLostWrite(d *timed) {
	d.of(d.kind + "/intact").add("kept").wantSuccess()
	d.add("kept").wantSuccess()
	goBack := d.remember()
	d.add("lost").wantSuccess()
	d.wantLoss(false)
	goBack()
	d.wantLoss(true, d.key())
	d.get().wantItems("kept")
	d.awaitRelease()
	d.wantLoss(false)
	d.wantEqual("the number of releases", len(d.agent.callsOf("release")), 1)
}

// Further writes under the same epoch would reach the lost version again, with other contents.
func lostWriteEndsEpoch(d *timed) {
	d.add("kept").wantSuccess()
	goBack := d.remember()
	d.change(sendScript("wallet", "1")).wantSuccess()
	goBack()
	d.add("a").wantError("StateError")
	d.add("b").wantError("StateError: .*has lost a confirmed write")
	d.awaitRelease()
	d.under(1000).add("next").wantItems("kept", "next")
	d.wantLoss(true, d.key())
}

func purgeIsNoLoss(d *timed) {
	d.add("deleted").wantSuccess()
	d.do("delete").wantSuccess()
	d.of(d.kind + "/kept").add("kept").wantSuccess()
	d.exec("DELETE FROM {table} WHERE value IS NULL")
	d.wantLoss(false)
	d.exec("DELETE FROM {table}") // as at the start of a reload from a dump
	d.wantLoss(false)
}

func replacedTable(d *timed) {
	d.add("a").wantSuccess()
	d.exec("DELETE FROM {table}")
	d.exec("INSERT INTO {table} (identity, epoch, version, value) VALUES ('berth-table-id', 0, 1, '{}')")
	var calls []*call
	for i := range 20 { // so that some claims share a statement
		calls = append(calls, d.of(fmt.Sprint(d.kind, "/k", i)).get())
	}
	for _, c := range calls {
		c.wantError("StateError: the table has been dropped or replaced")
	}
	d.wantEqual("the number of rows", d.countOf("SELECT count(*) FROM {table}"), 1)
}

func probesAfterFailure(d *timed) {
	wantFailing := func(want bool) {
		d.t.Helper()
		d.wantEqual("isFailing", d.request(frame{Op: "health"}).reply().IsFailing, want)
	}
	d.add("a").wantSuccess()
	wantFailing(false)
	d.exec("ALTER TABLE {table} RENAME TO {table}_away")
	d.add("b").wantError("StateError")
	wantFailing(true)
	d.request(frame{Op: "probe"}).wantError("StateError")
	d.exec("ALTER TABLE {table}_away RENAME TO {table}")
	wantFailing(true)
	d.request(frame{Op: "probe"}).wantSuccess()
	wantFailing(false)
}
