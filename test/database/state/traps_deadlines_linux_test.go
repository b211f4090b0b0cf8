package state

import "slices"

// deadlineTraps check the options deadline and onDeadline: once a stored deadline has passed,
// onDeadline is called until it removes or moves that deadline. It never overwrites a change that it
// has not seen.
var deadlineTraps = slices.Concat(turnTraps, alarmTraps, deadlineOptionTraps)

// alarmTraps check that a stored deadline always has an alarm at or before it.
var alarmTraps = []trap{
	{"deadline-hung-agent", all, withDeadline(hungAgent)},
	{"deadline-failed-set", all, withDeadline(failedSet)},
	{"deadline-failed-set-in-batch", batching, withDeadline(failedSetInBatch)},
	{"deadline-alarm-first", all, withDeadline(alarmFirst)},
	{"deadline-hook-before-write", all, withDeadline(hookBeforeWrite)},
	{"deadline-late-write", all, withDeadline(lateDeadline)},
	{"deadline-earlier", all, withDeadline(earlierDeadline)},
	{"deadline-postponed", all, withDeadline(postponedDeadline)},
	{"deadline-after-hook", all, withDeadline(deadlineAfterHook)},
	{"deadline-clock-behind", all, withDeadline(clockBehind)},
	{"deadline-row-without-alarm", all, withDeadline(rowWithoutAlarm)},
	{"deadline-escaped-key", all, withDeadline(escapedKey)},
	{"deadline-forms", all, withDeadline(deadlineForms)},
	{"deadline-invalid", all, withDeadline(invalidDeadline)},
	{"deadline-invalid-in-batch", batching, withDeadline(invalidDeadlineInBatch)},
	{"deadline-unreadable-row", all, withDeadline(unreadableRow)},
}

const (
	cannotSetAlarm = "StateError: .*alarm"
	badDeadline    = "TypeError: .*invalid deadline"
)

// A call to the agent delays no other key.
func hungAgent(d *timed) {
	arrived, timedOut := make(chan struct{}), make(chan struct{})
	d.agent.replyTo("alarm", func(*fakeLink, frame) frame {
		close(arrived)
		<-timedOut
		return frame{Error: "no leader"}
	})
	hung := d.merge(due(soon, "lost"))
	receive(d.t, "the call to the agent", arrived)
	d.agent.replyTo("alarm", nil)
	d.of(d.kind + "/other").add("a").wantSuccess()
	hung.wantPending()
	close(timedOut)
	hung.wantNotStored(cannotSetAlarm)
	d.set(soon, "a")
	d.wantCart(soon, "a")
}

// A failed alarm fails only the changes that need one, and costs a batch one call.
func failedSetInBatch(d *timed) {
	first, write := d.addAndHold("a")
	d.agent.replyTo("alarm", noLeader)
	before, timed, read := d.add("b"), d.merge(due(soon, "lost")), d.get()
	timedAgain, after := d.merge(due(later, "lost")), d.add("c")
	d.awaitQueued()
	write.deliver()
	first.wantSuccess()
	before.wantSuccess()
	timed.wantNotStored(cannotSetAlarm)
	read.wantValue(due(0, "a", "b"))
	timedAgain.wantNotStored(cannotSetAlarm)
	after.wantSuccess()
	d.wantCart(0, "a", "b", "c")
	d.wantSets(1)
}

func failedSet(d *timed) {
	d.set(0, "a")
	d.agent.replyTo("alarm", noLeader)
	d.merge(due(soon, "lost")).wantNotStored(cannotSetAlarm + ".*no leader")
	d.agent.replyTo("alarm", breaksLink)
	d.merge(due(soon, "lost")).wantNotStored(cannotSetAlarm)
	d.get().wantValue(due(0, "a"))
	d.wantWrites(1)

	d.agent.replyTo("alarm", nil)
	d.set(soon, "b")
	d.wantCart(soon, "a", "b")
}

// A crash between the alarm and the write causes only a needless hook.
func alarmFirst(d *timed) {
	write := d.holdWrite("lost")
	failed := d.merge(due(past, "lost"))
	write.await()
	d.wantAlarm(past)
	d.cut()
	failed.wantError(databaseFailed)
	d.under(2).fireNeedlessly(0)
}

// A hook that read the previous value would end the alarm that was just set.
func hookBeforeWrite(d *timed) {
	write := d.holdWrite("a")
	stored := d.merge(due(soon, "a"))
	write.await()
	hook := d.fire()
	d.letStart()
	write.deliver()
	stored.wantSuccess()
	hook.wantNext(soon)
	d.wantCart(soon, "a")
}

// A failed write must not bring a deadline after the hook has ended the alarm.
func lateDeadline(d *timed) {
	d.set(0, "a")
	write := d.holdWrite("late")
	failed := d.merge(due(soon, "late"))
	write.await()
	d.cut()
	failed.wantError(databaseFailed)
	d.fireNeedlessly(0)
	write.deliverLate()
	d.wantCart(0, "a")
}

func earlierDeadline(d *timed) {
	d.set(later)
	d.set(soon)
	d.wantCart(soon)
}

// To postpone, cancel or delete costs no request to the agent, and one needless hook.
func postponedDeadline(d *timed) {
	d.set(past)
	d.set(soon)
	d.set(later)
	d.get().wantSuccess()
	d.wantSets(1)
	d.fireNeedlessly(later)

	d.set(past)
	d.set(0)
	d.fireNeedlessly(0)

	d.set(past)
	d.do("delete").wantSuccess()
	d.fireNeedlessly(0)
	d.wantSets(3)
}

// A hook's response postpones or ends the alarm, so an earlier set no longer counts.
func deadlineAfterHook(d *timed) {
	d.set(past)
	d.expire(due(past)).deleteAndEnd()
	d.wantAlarm(0)
	d.set(soon)
	d.wantCart(soon)

	d.set(later)
	d.fireNeedlessly(later)
	d.set(soon)
	d.wantCart(soon)
}

// By the owner's clock, the leader's call is early.
func clockBehind(d *timed) {
	d.set(soon, "a")
	d.fireNeedlessly(soon)
	d.wantCart(soon, "a")
}

// Even a read sets the alarm. If that fails, the read succeeds with a warning, and the next call tries again.
func rowWithoutAlarm(d *timed) {
	d.insert(due(soon, "a"))
	d.agent.replyTo("alarm", noLeader)
	d.get().wantValue(due(soon, "a"))
	d.agent.replyTo("alarm", nil)
	d.get().wantSuccess()
	d.wantCart(soon, "a")
	d.get().wantSuccess()
	d.start("countWarningsWith", "cannot set the alarm for a stored deadline of "+d.identity).wantValue(1)
	d.wantSets(2)
	d.wantWrites(1)
}

// The headers have the key escaped, and the agent wants it as it is.
func escapedKey(d *timed) {
	const epoch = 1<<53 + 1
	d.identity = d.kind + "/a%2541%2F%C3%AB"
	d = d.under(epoch)
	d.set(past, "a")
	if got := d.agent.callsOf("alarm")[0]; got.Key != "a%41/ë" || got.Epoch != d.epoch {
		d.t.Errorf("got the call %+v, want the key unescaped and the epoch %s", got, d.epoch)
	}
	d.expire(due(past, "a")).deleteAndEnd()
}

func deadlineForms(d *timed) {
	forms := []string{"date"}
	if d.is(node) {
		forms = append(forms, "storedDate")
	}
	for i, form := range forms {
		at := later - int64(i)
		d.merge(timedCart{[]string{}, at, form}).wantSuccess()
		d.wantAlarm(at)
	}

	// An alarm that was rounded down would come before its deadline has passed.
	d.merge(timedCart{[]string{}, float64(soon) + 0.0004, "number"}).wantSuccess()
	if got := d.agent.alarm(); got != soon*1000+1 {
		d.t.Errorf("got the alarm %d, want %d", got, soon*1000+1)
	}
}

func invalidDeadline(d *timed) {
	d.set(soon, "a")
	lost := []string{"lost"}
	changes := []timedCart{
		{lost, soon / 1000, "number"}, {lost, soon * 1000, "number"}, {lost, 60, "number"},
		{lost, "tomorrow", "unchanged"}, {lost, true, "unchanged"},
	}
	if d.is(anyPython) {
		changes = append(changes, timedCart{lost, soon, "naiveDate"})
	}
	for _, change := range changes {
		d.merge(change).wantError(badDeadline)
	}
	d.wantCart(soon, "a")
}

func invalidDeadlineInBatch(d *timed) {
	first, write := d.addAndHold("a")
	before, invalid, after := d.add("b"), d.merge(due(60, "lost")), d.merge(due(soon, "c"))
	d.awaitQueued()
	write.deliver()
	first.wantSuccess()
	before.wantSuccess()
	invalid.wantError(badDeadline)
	after.wantSuccess()
	d.wantCart(soon, "a", "b", "c")
}

// If the option deadline throws for a stored value, the key can still be read, repaired and deleted.
func unreadableRow(d *timed) {
	const unreadable = ".*unreadable cart"
	row := timedCart{[]string{"a"}, past, "unreadable"}
	d.insert(row)
	d.get().wantValue(row)
	d.add("lost").wantError(unreadable)
	d.fire().wantError(unreadable)
	d.merge(timedCart{[]string{}, soon, "number"}).wantSuccess()
	d.wantAlarm(soon)

	d.identity = d.kind + "/2"
	d.insert(row)
	d.do("delete").wantSuccess()
}
