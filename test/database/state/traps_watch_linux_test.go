package state

// watchTraps check that watch yields only stored values, never misses the last one, and ends with its key.
var watchTraps = []trap{
	{"watch-changes", all, withJobs(watchesChanges)},
	{"watch-without-jobs", all, withLink("", watchesPlainState)},
	{"watch-slow-reader", all, withJobs(slowWatcher)},
	{"watch-failed-write", all, withJobs(watchesFailedWrite)},
	{"watch-key-stops", all, withJobs(watchedKeyStops)},
	{"watch-failed-load", all, withJobs(watchFailsToLoad)},
	{"watch-link-lost", all, withJobs(watchLosesLink)},
	{"watch-close", batching, withJobs(closeDuringWatch)},
	{"watch-signal", node, withJobs(abortedWatch)},
	{"watch-timeout", threads, withJobs(watchTimesOut)},
}

// keepKeys delays the replies to outlast, until the row calls the result.
func (d *timed) keepKeys() (stop func()) {
	stopped := make(chan struct{})
	d.agent.replyTo("outlast", func(l *fakeLink, _ frame) frame {
		select {
		case <-stopped:
		case <-l.closed:
		}
		return frame{}
	})
	return func() { close(stopped) }
}

// watch starts a watch with a name, checks its first value, and returns the function for the next.
func (d *timed) watch(name string, items ...any) (next func() *call) {
	d.t.Helper()
	d.start("startWatch", name).wantSuccess()
	next = func() *call { return d.start("nextValue", name) }
	next().wantItems(items...)
	return next
}

// Results and messages bypass the routes. A write that changes only the header yields nothing.
func watchesChanges(d *timed) {
	d.keepKeys()
	d.add("a").wantItems("a")
	next := d.watch("w", "a")
	pending := next()
	d.of(d.kind + "/2").add("other").wantItems("other")
	d.begin(d.schedule(options{})).end(appendItem("result")).wantSuccess()
	pending.wantItems("a", "result")
	pending = next()
	d.deliver(adding("message", 5)).wantApplied(1)
	pending.wantItems("a", "result", "message")
	pending = next()
	d.do("delete").wantSuccess()
	pending.wantItems()
}

func watchesPlainState(d *timed) {
	stop := d.keepKeys()
	next := d.watch("w")
	d.add("a").wantItems("a")
	next().wantItems("a")
	stop()
	next().wantError("StateError: ")
}

// Nothing piles up for a reader that is not ready.
func slowWatcher(d *timed) {
	d.keepKeys()
	slow, quick := d.watch("slow"), d.watch("quick")
	d.add("a").wantItems("a")
	quick().wantItems("a")
	d.add("b").wantItems("a", "b")
	quick().wantItems("a", "b")
	slow().wantItems("a", "b")
}

// The write has landed, and only its response is lost. The watch may end with the failure.
func watchesFailedWrite(d *timed) {
	d.keepKeys()
	pending := d.watch("w")()
	d.letStart() // or its read could share the failure of the write
	failed, write := d.addAndHold("a")
	d.letStart()
	pending.wantPending()
	d.exec(`UPDATE {table} SET version = version + 1, value = '{"items":["a"]}' WHERE identity = '` + d.identity + `'`)
	d.cut()
	failed.wantError(databaseFailed)
	if r := pending.wait(); r.Error == "" {
		wantJSON(d.t, "the next value", r.Value, cartOf([]any{"a"}))
	}
	write.deliverLate()
}

// Their requests would otherwise hold up the move.
func watchedKeyStops(d *timed) {
	stop := d.keepKeys()
	first, second := d.watch("first")(), d.watch("second")()
	stop()
	first.wantHasMoved("StateError: ", true)
	second.wantHasMoved("StateError: ", true)
	if got := d.agent.callsOf("outlast")[0]; got.Key != "1" || got.Epoch != "1" {
		d.t.Fatalf("got the call %+v, want the key and its epoch", got)
	}

	d.keepKeys()
	d = d.under(2)
	pending := d.watch("later")()
	d.add("a").wantItems("a")
	pending.wantItems("a")
}

func (c *call) wantHasMoved(pattern string, want bool) {
	c.t.Helper()
	if r := c.wantError(pattern); r.HasMoved == nil || *r.HasMoved != want {
		c.t.Fatalf("%s: got the error %q, whose hasMoved is not %v", c.action, r.Error, want)
	}
}

// A stream ignores a move, so a row that cannot be loaded must not look like one.
func watchFailsToLoad(d *timed) {
	d.keepKeys()
	d.exec(`INSERT INTO {table} (identity, epoch, version, value) VALUES ('` + d.identity + `', 0, 1, 'v9:{}')`)
	d.start("startWatch", "w").wantSuccess()
	d.start("nextValue", "w").wantHasMoved("StateError: .*newer release", false)
}

func watchLosesLink(d *timed) {
	d.keepKeys()
	pending := d.watch("w")()
	d.eventually("the State has not called outlast", func() bool { return len(d.agent.callsOf("outlast")) > 0 })
	_ = d.link().conn.Close()
	pending.wantHasMoved("StateError: ", false)
}

func closeDuringWatch(d *timed) {
	d.keepKeys()
	pending := d.watch("w")()
	d.do("close").wantSuccess()
	pending.wantError("StateError: ")
}

// wantEnd checks that a watch has ended, with or without an error.
func (c *call) wantEnd() {
	c.t.Helper()
	if r := c.wait(); r.Error == "" {
		wantJSON(c.t, "the end of the watch", r.Value, nil)
	}
}

func abortedWatch(d *timed) {
	d.keepKeys()
	aborted, other := d.watch("aborted")(), d.watch("other")()
	d.start("abortWatch", "aborted").wantSuccess()
	aborted.wantEnd()
	d.add("a").wantItems("a")
	other.wantItems("a")
}

// A thread cannot be canceled.
func watchTimesOut(d *timed) {
	d.keepKeys()
	d.start("startShortWatch", "w").wantSuccess()
	d.start("nextValue", "w").wantItems()
	d.start("nextValue", "w").wantEnd()
}
