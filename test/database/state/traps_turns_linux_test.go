package state

import (
	"fmt"
	"slices"
)

// turnTraps check that onDeadline is called until it succeeds, and overwrites no other change.
var turnTraps = []trap{
	{"deadline-stopped-callback", all, withDeadline(stoppedCallback)},
	{"deadline-link-lost", all, withDeadline(linkLostDuringCallback)},
	{"deadline-late-write-in-turn", all, withDeadline(lateWriteInTurn)},
	{"deadline-equal", all, withDeadline(equalDeadlines)},
	{"deadline-behind-last-read", batching, withDeadline(behindLastRead)},
	{"deadline-request-waits", all, withDeadline(requestWaits)},
	{"deadline-leaves-threads", threads, withDeadline(slowCallbackLeavesThreads)},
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
	refusedChange  = "StateError: .*has failed or was told to stop"
	leavesDeadline = "TypeError: .*left the deadline"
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

// Once the agent says stop, changes proceed, and those of the callback are refused.
func stoppedCallback(d *timed) {
	d.set(past, "old")
	first := d.expire(due(past, "old"))
	request := d.add("new")
	d.letStart()
	request.wantPending()
	first.hook.stop()
	request.wantValue(due(past, "old", "new"))
	d.eventually("onDeadline is not told to stop", func() bool { return string(d.start("isStopped", 0).wantSuccess()) == "true" })

	first.delete().wantError(refusedChange)
	first.copiesHeaders = true
	first.merge(due(0)).wantError(refusedChange)
	d.wantCart(past, "old", "new")
	d.expire(due(past, "old", "new")).deleteAndEnd() // although the first may still run
}

// Without its link, a callback would never be told to stop.
func linkLostDuringCallback(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	_ = d.link().conn.Close()
	d.eventually("onDeadline is not told to stop", func() bool { return string(d.start("isStopped", 0).wantSuccess()) == "true" })
	c.delete().wantError(refusedChange)
}

// The reply has the deadline of the last read. A change in the same batch could store an earlier one,
// which seems to have an alarm already.
func behindLastRead(d *timed) {
	d.set(past)
	c := d.expire(due(past))

	write := d.holdWrite("a")
	first := c.merge(due(past+1, "a"))
	write.await()
	before := c.merge(due(later, "b"))
	hook := c.end()
	d.letStart()
	after := c.merge(due(soon, "c"))
	d.awaitQueued()
	write.deliver()

	first.wantSuccess()
	before.wantSuccess()
	after.wantSuccess()
	hook.finish()
	d.wantCart(soon, "a", "b", "c")
}

// A write that has failed before the turn takes effect during it.
func lateWriteInTurn(d *timed) {
	d.set(past, "old")
	c := d.expire(due(past, "old"))
	d.exec(fmt.Sprintf(`UPDATE {table} SET version = version + 1, value = '{"items":["new"],"at":%d}' WHERE epoch > 0`, soon))
	c.delete().wantError("StateError: .*another writer")
	c.delete().wantError("StateError: .*has changed since")
	d.wantCart(soon, "new")
}

// A change sees the result of the whole callback, not only of its first change. A read does not wait.
func requestWaits(d *timed) {
	d.set(past, "old")
	c := d.expire(due(past, "old"))
	c.merge(due(past, "expiring")).wantValue(due(past, "old", "expiring"))
	request := d.merge(due(soon, "new"))
	d.letStart()
	d.get().wantValue(due(past, "old", "expiring"))
	c.copiesHeaders = true
	c.delete().wantSuccess()
	request.wantPending()

	c.end().finish()
	request.wantValue(due(soon, "new"))
	d.wantCart(soon, "new")
}

// Only four changes wait for a slow callback. Otherwise one busy key takes all threads of the server.
func slowCallbackLeavesThreads(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	var requests []*call
	for range 5 {
		requests = append(requests, d.add("new"))
	}
	hasResult := func(c *call) bool { return len(c.result) > 0 }
	d.eventually("all changes wait", func() bool { return slices.ContainsFunc(requests, hasResult) })
	refused := slices.IndexFunc(requests, hasResult)
	requests[refused].wantError("StateError: .*4 other changes already wait")

	c.deleteAndEnd()
	for _, request := range slices.Delete(requests, refused, refused+1) {
		request.wantSuccess()
	}
}

// A task of a callback that has succeeded may store, like one of a request.
func changeAfterTurn(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	c.deleteAndEnd()
	d.set(soon, "new")
	c.merge(due(soon, "answer")).wantSuccess()
	d.wantCart(soon, "new", "answer")
}

// A key has one callback at a time.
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
	failing.delete().wantError(refusedChange)
	d.expire(due(past, "a", "b")).deleteAndEnd()
}

// A hook that succeeded would be called again immediately, for ever. After a failure, the leader backs off.
func leftDeadline(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	c.end().wantError(leavesDeadline)
	c.delete().wantError(refusedChange) // it has not awaited this
}

// Several deadlines can have the same time, so any change of the value is progress.
func equalDeadlines(d *timed) {
	d.set(past)
	c := d.expire(due(past))
	c.merge(due(past, "a")).wantSuccess()
	c.end().wantNext(past)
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
