package state

import (
	"fmt"
	"slices"

	"github.com/berth/berth/internal/keywork/sweep"
)

// linkTraps check that a copy serves a read only while the agent says that it is current, and sweep.
var linkTraps = []trap{
	{"link-first-call-serves", all, withLink("", firstCallServes)},
	{"link-second-process", all, withLink("", secondProcess)},
	{"link-ended-epoch", all, withLink("", endedEpoch)},
	{"link-epoch-ends-during-write", all, withLink("", epochEndsDuringWrite)},
	{"link-epoch-ended-earlier", all, withLink("", epochEndedEarlier)},
	{"link-lost", all, withLink("", lostLink)},
	{"link-invalid-frame", all, withLink("", invalidFrame)},
	{"link-lent-right", all, withDeadline(lentRight)},
	{"link-fork", threads, withLink("", linkAfterFork)},
	{"link-old-agent", pg | psycopg2 | asyncpg, oldAgent},
	{"link-table-id", all, tableID},

	{"sweep", all, withLink("deadline-migrated", sweeps)},
	{"sweep-failure", all, withDeadline(sweepFails)},
	{"sweep-scan", all, withLink("deadline-migrated", scans)},
	{"sweep-mark", all, withDeadline(storesMark)},
	{"sweep-visit", all, withLink("deadline-migrated", visits)},
}

const (
	hasMoved    = "StateError: .*has moved or was released"
	cannotServe = "StateError: cannot serve .*another process"
)

// end tells the State that the session's epoch has ended.
func (d *timed) end(epoch uint64) {
	d.t.Helper()
	d.agent.setEnded(epoch)
	d.under(int(epoch)).callState("ended").wantSuccess()
}

func (d *timed) wantCalls(op string, want int) {
	d.t.Helper()
	if got := d.agent.callsOf(op); len(got) != want {
		d.t.Fatalf("got the calls %+v, want %d of the type %s", got, want, op)
	}
}

// A process that only imports the module takes nothing. Later calls need no round trip.
func firstCallServes(d *timed) {
	l := d.link()
	if l.Table != d.table || l.HasDeadline || l.HasThreads != d.is(threads) {
		d.t.Errorf("got the hello %+v", l.hello)
	}
	d.wantCalls("serve", 0)
	d.add("a").wantItems("a")
	d.get().wantItems("a")
	d.of(d.kind + "/2").get().wantItems()
	d.wantCalls("serve", 1)
	d.wantCalls("check", 0)
	d.do("close").wantSuccess()
	receive(d.t, "the end of the link", l.closed)
}

func secondProcess(d *timed) {
	d.agent.replyTo("serve", func(*fakeLink, frame) frame { return frame{Error: "another process"} })
	d.get().wantNotStored(cannotServe)
	d.add("lost").wantNotStored(cannotServe)
	d.agent.replyTo("serve", nil)
	d.add("a").wantItems("a")
}

// A change of a background task is still stored until the next owner claims the row.
func endedEpoch(d *timed) {
	d.under(5).add("a").wantItems("a")
	d.end(5)
	d.under(5).get().wantNotStored(hasMoved)
	d.under(5).get().wantHasMoved(hasMoved, true)
	d.under(5).add("b").wantItems("a", "b")
	d.under(5).get().wantNotStored(hasMoved)

	d.of(d.kind + "/older").under(4).get().wantItems()
	d.under(6).get().wantItems("a", "b")
	d.under(5).add("lost").wantError(newerOwner)
}

func epochEndsDuringWrite(d *timed) {
	running, write := d.addAndHold("a")
	d.end(1)
	write.deliver()
	running.wantItems("a")
	d.get().wantNotStored(hasMoved)
}

// The process's first call may come from a background task.
func epochEndedEarlier(d *timed) {
	d.agent.setEnded(1)
	d.get().wantNotStored(hasMoved)
}

// Another process may have served in between.
func lostLink(d *timed) {
	d.add("a").wantItems("a")
	_ = d.link().conn.Close()
	d.exec(`UPDATE {table} SET version = version + 1, value = '{"items":["b"]}' WHERE identity = '` + d.identity + `'`)
	d.eventually("the State still serves its copy", func() bool {
		d.get().wait()
		return len(d.agent.callsOf("serve")) == 2
	})
	d.get().wantItems("b")
}

// If the link stayed open without a reader, each later call on it would hang.
func invalidFrame(d *timed) {
	own := d.inOwnProcess("BERTH_LINK_URL=" + linkURL()).newTimed()
	own.open("", nil).wantSuccess()
	_, _ = own.link().conn.Write([]byte("{\n"))
	receive(d.t, "the end of the link", own.link().closed)
	own.add("a").wantItems("a")
}

// A deadline must not keep the process with the requests from serving.
func lentRight(d *timed) {
	d.insert(due(past))
	d.expire(due(past)).deleteAndEnd()
	d.get().wantSuccess()
	d.get().wantSuccess()
	if got := d.agent.callsOf("serve"); len(got) != 2 || got[0].ForRequest || !got[1].ForRequest {
		d.t.Errorf("got the calls %+v, want one for the deadline, and one for the first request", got)
	}
}

// As with gunicorn's --preload, the child has its own link before any call. The parent's stays open.
func linkAfterFork(d *timed) {
	own := d.inOwnProcess("BERTH_LINK_URL=" + linkURL()).newTimed()
	own.open("", nil).wantSuccess()
	own.link()
	own.do("idleAfterFork").wantValue(0)
	receive(d.t, "the end of the child's link", own.agent.awaitLink(d.t, 2).closed)
	own.start("addAfterFork", "a").wantValue(0)
	own.callState("table").wantSuccess()
	own.get().wantItems("a")
}

func oldAgent(s *session) {
	s = s.sources.startSubjectWith(s.t, s.driver, s.ownDatabases(), "BERTH_AGENT_RUN=1").newSession(s.t, s.table)
	s.open("").wantError("TypeError: .*upgrade the agent before the library")
	s.inMemory("cart/1").add("a").wantItems("a")
}

// Each State of a table reports the ID in the row that Go's sqlstate has too.
func tableID(s *session) {
	row := s.of("berth-table-id").stored()
	if row.epoch != 0 || row.version <= 0 || row.version >= 1<<53 || row.value.String != "{}" {
		s.t.Fatalf("got the row %+v", row)
	}
	d := s.newTimed()
	d.open("", lazyByDefault(s)).wantSuccess()
	_, replies := d.link().call(frame{Op: "table"})
	if got := receive(s.t, "the table's ID", replies); got.TableID != fmt.Sprint(row.version) {
		s.t.Errorf("got the reply %+v, want the ID %d", got, row.version)
	}
}

func (d *timed) insertKey(key, column string) {
	d.t.Helper()
	d.exec(fmt.Sprintf("INSERT INTO {table} (identity, epoch, version, value) VALUES ('%s/%s', 0, 1, '%s')", d.kind, key, column))
}

// Only the rows that lack a step or have a deadline cost an activation. The sweeper claims none.
func sweeps(d *timed) {
	d.insertKey("current", `v1:{"items":[],"at":null}`)
	d.insertKey("lacks/step", `{"items":[],"at":null}`)
	d.insertKey("timed", fmt.Sprintf(`v1:{"items":[],"at":%d}`, soon))
	d.insertKey("unreadable", `v2:{}`)
	d.do("sweep").wantValue(3)
	want := []string{"lacks/step", "timed", "unreadable"}
	if got := d.agent.callsOf("sweep"); len(got) != 1 || !slices.Equal(got[0].Keys, want) || got[0].TableID == "" {
		d.t.Errorf("got the calls %+v, want one with the table's ID and the keys %q", got, want)
	}
	d.wantCount("claimed rows", 0, "SELECT count(*) FROM {table} WHERE epoch > 0")
}

// The agent's own sweep gets the keys that need an alarm, page by page. A missing step is no reason.
func scans(d *timed) {
	const timedRows = 70 // more than a page
	d.insertKey("current", `v1:{"items":[],"at":null}`)
	d.insertKey("lacks/step", `{"items":[],"at":null}`)
	d.insertKey("unreadable", `v2:{}`)
	var want []string
	for i := range timedRows {
		want = append(want, fmt.Sprintf("timed/%02d", i))
		d.insertKey(want[i], fmt.Sprintf(`v1:{"items":[],"at":%d}`, soon))
	}
	want = append(want, "unreadable")

	first := d.callForReply(frame{Op: "scan"})
	last := d.callForReply(frame{Op: "scan", Key: first.Key})
	if got := slices.Concat(first.Keys, last.Keys); !slices.Equal(got, want) || last.Key != "" {
		d.t.Errorf("got the keys %q and then the cursor %q, want %q and none", got, last.Key, want)
	}
	wantTimes := append(slices.Repeat([]int64{soon * 1000}, timedRows), 0)
	if got := slices.Concat(first.Times, last.Times); !slices.Equal(got, wantTimes) {
		d.t.Errorf("got the times %v, want %v", got, wantTimes)
	}
	if got := first.Scanned + last.Scanned; got != timedRows+3 || !d.link().CanSweep {
		d.t.Errorf("got %d scanned rows and the hello %+v, want %d and canSweep", got, d.link().hello, timedRows+3)
	}
}

// Of two agents that have read the same mark, only one writes it.
func storesMark(d *timed) {
	name := sweep.MarkRow(d.kind)
	found := d.callForReply(frame{Op: "readMark", Identity: name}).Mark
	write := func(value string) bool {
		return d.callForReply(frame{Op: "writeMark", Identity: name, Mark: sweep.Row{Version: found.Version, Value: value}}).IsWritten
	}
	if first, second := write(`"first"`), write(`"second"`); !first || second {
		d.t.Errorf("got isWritten %v and %v, want true and false", first, second)
	}
	want := sweep.Row{Version: found.Version + 1, Value: `"first"`}
	if got := d.callForReply(frame{Op: "readMark", Identity: name}).Mark; got != want {
		d.t.Errorf("got the mark %+v, want %+v", got, want)
	}
}

// callForReply makes a call of the agent, which must succeed.
func (d *timed) callForReply(call frame) frame {
	d.t.Helper()
	_, replies := d.link().call(call)
	reply := receive(d.t, "the reply to "+call.Op, replies)
	if reply.Error != "" {
		d.t.Fatalf("%s: %s", call.Op, reply.Error)
	}
	return reply
}

func sweepFails(d *timed) {
	const rows = 70 // more than a page
	for i := range rows {
		d.insertKey(fmt.Sprint(i), fmt.Sprintf(`{"items":[],"at":%d}`, soon))
	}
	d.agent.replyTo("sweep", func(*fakeLink, frame) frame { return frame{Failures: 1, Failure: "no owner"} })
	d.do("sweep").wantNotStored("StateError: .*2 of 70 keys.*no owner")
}

func visits(d *timed) {
	d.insert(map[string]any{"items": []string{"a"}, "at": nil, "expires": soon})
	d.callState("visit").wantValue(map[string]any{"next": soon * 1000})
	d.wantWrites(2)
	d.wantAlarm(soon)
	d.do("countCallbacks").wantValue(0)
}
