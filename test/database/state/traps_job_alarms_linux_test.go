package state

import (
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// jobAlarmTraps check that a stored entry always has an alarm.
var jobAlarmTraps = []trap{
	{"job-no-alarm-no-write", all, withJobs(jobWithoutAlarm)},
	{"job-alarm-first", all, withJobs(jobAlarmFirst)},
	{"job-alarm-once", all, withJobs(jobAlarmOnce)},
	{"job-alarm-earlier", all, withJobs(jobAlarmEarlier)},
	{"job-alarm-given-up", all, withJobs(jobAlarmGivenUp)},
	{"job-alarm-before-write", all, withJobs(alarmBeforeJobWrite)},
	{"job-late-schedule", all, withJobs(lateSchedule)},
	{"job-row-without-alarm", all, withJobs(jobRowWithoutAlarm)},
	{"job-beside-deadline", all, withLink("jobs-and-deadline", jobBesideDeadline)},
	{"job-during-callback", all, withLink("jobs-and-deadline", jobDuringCallback)},
}

// reportTraps check that the agent knows the stored entries, and hears nothing of other writes.
var reportTraps = []trap{
	{"report-changes", all, withJobs(reportsChanges)},
	{"report-nothing", all, withJobs(reportsNothing)},
	{"report-after-write", all, withJobs(reportFollowsWrite)},
	{"report-load", all, withJobs(reportsLoad)},
	{"report-empty-reload", all, withJobs(reportsEmptyReload)},
	{"report-before-reply", all, withJobs(reportPrecedesReply)},
}

func jobWithoutAlarm(d *timed) {
	d.agent.replyTo("alarm", noLeader)
	d.change(appendItem("lost"), scheduleID("a")).wantNotStored(cannotSetAlarm + ".*no leader")
	d.change(appendItem("lost"), sendScript("wallet", "1")).wantNotStored(cannotSetAlarm)
	d.add("a").wantItems("a")
	d.wantStored("a")

	d.agent.replyTo("alarm", nil)
	d.schedule(options{"at": soon})
	d.wantAlarm(soon)
}

func jobAlarmFirst(d *timed) {
	write := d.holdWrite("a")
	stored := d.change(appendItem("a"), schedule(options{"at": soon}))
	write.await()
	if got := d.agent.callsOf("alarm"); len(got) != 1 || got[0].JobsAt != soon*1000 || got[0].At != 0 {
		d.t.Fatalf("got the calls %+v, want one with only jobsAt, at %d", got, soon*1000)
	}
	write.deliver()
	stored.wantSuccess()
}

// A busy key costs the leader one call, until its reply has ended the alarm.
func jobAlarmOnce(d *timed) {
	for range 3 {
		d.begin(d.schedule(options{})).end().wantSuccess()
	}
	d.wantSets(1)
	d.fire().wantNext(0)
	d.schedule(options{"at": soon})
	d.wantAlarm(soon)
}

func jobAlarmEarlier(d *timed) {
	token := d.schedule(options{"at": later})
	d.schedule(options{"at": later + 1})
	d.wantSets(1)
	d.schedule(options{"at": soon})
	d.wantAlarm(soon)
	d.fire().wantNext(soon)
	d.amend(jobrow.Amendment{Token: token, At: past * 1000}).wantSuccess()
	d.wantAlarm(past)
}

// A key without entries has its alarm come soon, so that the reply can end it.
func jobAlarmGivenUp(d *timed) {
	wantEnd := func() {
		d.t.Helper()
		d.eventually("the key keeps its alarm", func() bool { return d.agent.alarm() != 0 && d.agent.alarm() <= time.Now().UnixMilli() })
		d.fire().wantNext(0)
	}
	stored := storedJob("0-a", "work", soon)
	d.insertKey("1", columnWith("", stored))
	d.do("delete").wantSuccess() // in the call that loads the row
	wantEnd()

	d.change(schedule(options{"id": "a", "at": soon}), schedule(options{"id": "b", "at": later})).wantSuccess()
	d.change(cancelJob("a")).wantSuccess()
	d.awaitReports()
	d.wantAlarm(soon)
	d.change(cancelJob("b")).wantSuccess()
	d.add("a").wantItems("a")
	wantEnd()
	d.wantSets(3)

	d.schedule(options{"id": "a", "at": soon})
	d.wantAlarm(soon)
	d.agent.replyTo("alarm", noLeader)
	d.change(cancelJob("a")).wantSuccess()
}

// A reply that had read the previous row would end the alarm that was just set.
func alarmBeforeJobWrite(d *timed) {
	write := d.holdWrite("a")
	stored := d.change(appendItem("a"), schedule(options{"at": soon}))
	write.await()
	hook := d.fire()
	d.letStart()
	write.deliver()
	stored.wantSuccess()
	hook.wantNext(soon)
}

// A failed write must not bring a job after the reply has ended the alarm.
func lateSchedule(d *timed) {
	d.add("a").wantItems("a")
	write := d.holdWrite("late")
	failed := d.change(appendItem("late"), scheduleID("a"))
	write.await()
	d.cut()
	failed.wantError(databaseFailed)
	d.fire().wantNext(0)
	write.deliverLate()
	d.wantStored("a")
}

// After a restore, a stored job proves nothing about the alarm.
func jobRowWithoutAlarm(d *timed) {
	d.insertKey("1", columnWith("", storedJob("0-a", "work", soon)))
	d.schedule(options{"at": later})
	d.wantAlarm(soon)
}

// Both share the key's one alarm.
func jobBesideDeadline(d *timed) {
	d.change(step{"setDeadline", later}, schedule(options{"id": "a", "at": soon})).wantSuccess()
	d.wantAlarm(soon)
	if got := d.request(frame{Op: "deadline", Identity: d.identity}).reply(); got.At != later*1000 || got.JobsAt != soon*1000 {
		d.t.Fatalf("got the reply %+v, want at %d and jobsAt %d", got, later*1000, soon*1000)
	}
	d.change(cancelJob("a")).wantSuccess()
	d.fireNeedlessly(later)

	token := d.schedule(options{"at": soon})
	d.wantAlarm(soon)
	d.begin(token).end(step{"setDeadline", past}).wantSuccess()
	d.wantCart(past)
	d.schedule(options{"at": soon})
	d.expire(due(past)).deleteAndEnd()
	d.wantRow(nil)
}

// The callback sees no header, and its change keeps the job.
func jobDuringCallback(d *timed) {
	token := d.schedule(options{"at": soon})
	d.set(past, "a")
	c := d.expire(due(past, "a"))
	c.merge(due(later)).wantSuccess()
	c.end().wantNext(soon)
	d.begin(token).end(appendItem("b")).wantSuccess()
	d.wantCart(later, "a", "b")
}

// A report has only what has changed, so a job beside many others costs the link no more.
func reportsChanges(d *timed) {
	waiting := d.schedule(options{"at": soon, "args": "not for the agent"})
	for _, s := range []step{scheduleID("a"), scheduleID("a"), sendScript("wallet", "1", appendItem("a")), cancelJob("a")} {
		d.change(s).wantSuccess()
		d.awaitReports()
		d.wantKnown()
		reports := d.reports()
		if last := reports[len(reports)-1]; last.IsWhole || len(last.Put) > 1 {
			d.t.Fatalf("got the report %+v for %v, want only the change", last, s)
		}
	}
	d.begin(waiting).end(scheduleID("b")).wantSuccess()
	d.wantKnown(waiting)
	d.do("delete").wantSuccess()
	d.awaitReports()
	d.wantKnown(waiting)
}

// A key without jobs costs the agent nothing.
func reportsNothing(d *timed) {
	d.add("a").wantItems("a")
	d.awaitReports()
	d.wantCalls("stored", 0)
	d.wantSets(0)

	d.schedule(options{"at": soon})
	d.add("b").wantItems("a", "b")
	d.get().wantItems("a", "b")
	d.awaitReports()
	d.wantCalls("stored", 1)
}

// The agent would deliver a message that may never be stored.
func reportFollowsWrite(d *timed) {
	d.add("a").wantItems("a")
	write := d.holdWrite("b")
	failed := d.change(appendItem("b"), sendScript("wallet", "1"))
	write.await()
	d.cut()
	failed.wantError(databaseFailed)
	d.awaitReports()
	d.wantKnown()

	write.deliverLate()
	d.get().wantItems("a", "b")
	d.awaitReports()
	d.wantKnown()
}

func reportsLoad(d *timed) {
	job := jobrow.Entry{Token: "0-a", Name: "work", ID: "a", At: soon * 1000, Args: toJSON(1), Tries: 2, Error: "failed"}
	pending := jobrow.Entry{Token: "0-b", Name: "do", At: past * 1000, Args: toJSON(2), To: "wallet/1", Stamp: 5}
	d.insertKey("1", columnWith(`{"items":["a"]}`, job, pending))
	for epoch := 1; epoch <= 2; epoch++ {
		d = d.under(epoch)
		d.get().wantItems("a")
		d.awaitReports()
		d.wantKnown()
		if got := d.reports()[0]; !got.IsWhole {
			d.t.Fatalf("got the report %+v, want a whole one", got)
		}
	}
}

// A failed cancel has landed, so the agent must abort the job.
func reportsEmptyReload(d *timed) {
	d.schedule(options{"id": "a"})
	write := d.holdWrite("a")
	failed := d.change(cancelJob("a"), appendItem("a"))
	write.await()
	d.cut()
	failed.wantError(databaseFailed)
	write.deliverLate()
	d.get().wantItems("a")
	d.awaitReports()
	d.wantKnown()
}

// The agent may have dropped its queue while the State has kept its copy.
func reportPrecedesReply(d *timed) {
	d.schedule(options{"at": soon})
	d.awaitReports()
	for _, op := range []string{"deadline", "visit"} {
		before := len(d.reports())
		d.callState(op).wantValue(map[string]any{"next": soon * 1000})
		if got := d.reports()[before:]; len(got) == 0 || !got[len(got)-1].IsWhole {
			d.t.Fatalf("got the reports %+v before the reply to %s, want a whole one", got, op)
		}
		d.wantKnown()
	}
}
