package state

import "time"

// turnTraps check that onDeadline is called until it succeeds, and overwrites no other change.
var turnTraps = []trap{
	{"deadline-slow-callback", all, withDeadline(slowCallback)},
	{"deadline-behind-last-read", batching, withDeadline(behindLastRead)},
	{"deadline-request-waits", all, withDeadline(requestWaits)},
	{"deadline-change-after-turn", all, withDeadline(changeAfterTurn)},
	{"deadline-retried-hook", all, withDeadline(retriedHook)},
	{"deadline-hung-callback-moves", all, withDeadline(hungCallbackMoves)},
	{"deadline-callback-throws", all, withDeadline(callbackThrows)},
	{"deadline-left", all, withDeadline(leftDeadline)},
	{"deadline-of-clock", all, withDeadline(deadlineOfClock)},
	{"deadline-repeats", all, withDeadline(repeatedDeadline)},
	{"deadline-hook-of-client", all, withDeadline(hookOfClient)},
}

const (
	// turnLength is how long the other calls of a key wait for onDeadline.
	turnLength = 5 * time.Second

	changedMeanwhile = "StateError: .*has changed"
	leavesDeadline   = "TypeError: .*left the deadline"
)

// wantPending checks that a call has no result yet.
func (c *call) wantPending() {
	c.t.Helper()
	select {
	case r := <-c.result:
		c.t.Fatalf("%s: got %s%s, want it to wait", c.action, r.Value, r.Error)
	default:
	}
}

// Requests proceed after the turn's length. So does a call of the callback that has other headers.
func slowCallback(d *timed) {
	d.set(past, "old")
	begin := time.Now()
	first := d.expire(due(past, "old"))
	d.add("new").wantValue(due(past, "old", "new"))
	if waited := time.Since(begin); waited < turnLength-100*time.Millisecond {
		d.t.Errorf("the request has waited %v, want %v", waited, turnLength)
	}

	first.delete().wantError(changedMeanwhile)
	first.copiesHeaders = true
	first.merge(due(0)).wantError(changedMeanwhile)
	first.throw("refused").wantError(".*refused")
	d.wantCart(past, "old", "new")
	d.expire(due(past, "old", "new")).deleteAndEnd()
}

// The hook responds with the deadline of its last read. A change in the same batch could store an
// earlier one, which seems to have an alarm already.
func behindLastRead(d *timed) {
	d.set(past)
	slow := d.expire(due(past))
	d.get().wantSuccess() // the turn has ended

	write := d.holdWrite("a")
	first := d.merge(due(past+1, "a"))
	write.await()
	before := d.merge(due(later, "b"))
	hook := slow.end()
	d.letStart()
	after := d.merge(due(soon, "c"))
	d.awaitQueued()
	write.deliver()

	first.wantSuccess()
	before.wantSuccess()
	after.wantSuccess()
	hook.finish()
	d.wantCart(soon, "a", "b", "c")
}

// A request sees the result of the whole callback, not only of its first change.
func requestWaits(d *timed) {
	d.set(past, "old")
	c := d.expire(due(past, "old"))
	c.merge(due(past, "expiring")).wantValue(due(past, "old", "expiring"))
	request, read := d.merge(due(soon, "new")), d.get()
	d.letStart()
	c.copiesHeaders = true
	c.delete().wantSuccess()
	request.wantPending()
	read.wantPending()

	c.end().finish()
	request.wantValue(due(soon, "new"))
	read.wantSuccess()
	d.wantCart(soon, "new")
}

// A callback that has not awaited its work still overwrites nothing.
func changeAfterTurn(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	c.deleteAndEnd()
	d.set(soon, "new")
	c.delete().wantError(changedMeanwhile)
	d.wantCart(soon, "new")
}

// The agent retries a hook that has timed out, although its callback still runs.
func retriedHook(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	d.fire().wantError("StateError: .*still running")
	d.do("countCallbacks").wantValue(1)
	c.deleteAndEnd()
}

// A hung callback delays no later activation of its key, and cannot write to it.
func hungCallbackMoves(d *timed) {
	d.set(past)
	hung := d.expire(due(past))
	next := d.under(2)
	next.expire(due(past)).deleteAndEnd()
	next.set(soon, "new")
	hung.delete().wantError(newerOwner)
	hung.throw("refused").wantError(".*refused")
	d.wantCart(soon, "new")
}

func callbackThrows(d *timed) {
	d.set(past, "a")
	failing := d.expire(due(past, "a"))
	request := d.add("b")
	d.letStart()
	failing.throw("no stock").wantError("(Error|Exception): no stock")
	request.wantSuccess()
	d.expire(due(past, "a", "b")).deleteAndEnd()
}

// A hook that succeeded would be called again immediately, for ever. After a failure, the leader backs off.
func leftDeadline(d *timed) {
	d.set(past)
	d.expire(due(past)).end().wantError(leavesDeadline)

	c := d.expire(due(past))
	c.merge(due(past, "a")).wantSuccess()
	c.end().wantError(leavesDeadline)
	d.wantCart(past, "a")
}

// So would one whose deadline comes from the clock, and not from the value.
func deadlineOfClock(d *timed) {
	value := timedCart{[]string{}, past, "clock"}
	d.merge(value).wantSuccess()
	d.expire(value).end().wantError(leavesDeadline)
}

// A callback that has handled one of several deadlines is called for the next, even if that has passed.
func repeatedDeadline(d *timed) {
	d.set(past)
	first := d.expire(due(past))
	first.merge(due(past + 1)).wantSuccess()
	first.end().wantNext(past + 1)

	second := d.expire(due(past + 1))
	second.merge(due(soon)).wantSuccess()
	second.end().wantNext(soon)
	d.wantCart(soon)
}

// The agent removes a client's Berth-Identity and Berth-Epoch. No other header gives it the callback's turn.
func hookOfClient(d *timed) {
	d.under(2).set(past)
	d.of("").do("alarm").wantError("TypeError: no Berth-Identity")
	d.under(1).fire().wantError(newerOwner)

	owner := d.under(2)
	c := owner.expire(due(past))
	client := d.under(2)
	client.headers = map[string]string{"berth-turn": "1"}
	request := client.add("new")
	d.letStart()
	request.wantPending()
	c.deleteAndEnd()
	request.wantValue(due(0, "new"))
}
